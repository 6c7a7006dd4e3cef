//! Drives the crate `zookeeper-client`. ../driver.py defines the protocol.

use std::time::Duration;
use std::{env, io};

use zookeeper_client::{Acls, Client, CreateMode, Error, MultiWriteResult};

async fn call(zk: &Client, op: &str, path: &str, data: &[u8]) -> Result<String, Error> {
    let child = format!("{path}/n");
    let sequential = CreateMode::PersistentSequential.with_acls(Acls::anyone_all());
    Ok(match op {
        "ephemeral" => {
            let child = format!("{path}/e");
            let ephemeral = CreateMode::Ephemeral.with_acls(Acls::anyone_all());
            zk.create(&child, data, &ephemeral).await?;
            child
        }
        "create" => format!("{child}{}", zk.create(&child, data, &sequential).await?.1),
        "set" => zk.set_data(path, data, None).await?.data_length.to_string(),
        "get" => String::from_utf8_lossy(&zk.get_data(path).await?.0).into_owned(),
        _ => {
            let mut multi = zk.new_multi_writer();
            multi.add_create(&child, b"", &sequential)?;
            multi.add_set_data(path, data, None)?;
            match multi.commit().await?.as_slice() {
                [MultiWriteResult::Create { path, .. }, _] => path.clone(),
                results => format!("{results:?}"),
            }
        }
    })
}

// Blocking on stdin is safe, because `main` does not run on a worker thread.
#[tokio::main(worker_threads = 2)]
async fn main() {
    let args: Vec<String> = env::args().collect();
    let connector = Client::connector()
        .with_session_timeout(Duration::from_millis(args[2].parse().unwrap()))
        .with_readonly(args.len() > 3);
    let zk = connector.connect(&args[1]).await.unwrap();
    println!("ready");
    for line in io::stdin().lines().map(Result::unwrap) {
        let zk = zk.clone();
        tokio::spawn(async move {
            let words: Vec<&str> = line.split(' ').collect();
            let (path, data) = (words[1], vec![0; words[2].parse().unwrap()]);
            match call(&zk, words[0], path, &data).await {
                Ok(value) => println!("{path} ok {value}"),
                Err(error) => println!("{path} error {error:?}"),
            }
        });
    }
}
