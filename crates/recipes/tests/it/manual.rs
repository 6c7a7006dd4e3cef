//! Contains each Rust example of `docs/guides/recipes.md` and runs it against a server.

#[allow(dead_code, reason = "nothing goes wrong here, so there is no proxy")]
use std::error::Error;
use std::sync::OnceLock;

use crate::lab::{DEADLINE, Lab};
use tokio::time::timeout;
use zooid_client::{Client, CreateMode, acl};
use zooid_recipes::{
    Config, Counter, Discovery, DoubleBarrier, Group, Instance, Mutex, Queue, Strategy,
};

/// The server address for the first example.
static ADDRESS: OnceLock<String> = OnceLock::new();

type Done = Result<(), Box<dyn Error>>;

#[derive(serde::Serialize, serde::Deserialize)]
struct Limits {
    requests: u32,
}

async fn send_report(_fence: i64) {}

fn send(mail: &[u8]) {
    assert_eq!(mail, b"to all");
}

mod first_program {
    use zooid_client::{Client, Options};
    use zooid_recipes::{LeaderLatch, Mutex};

    #[tokio::main]
    async fn main() -> Result<(), Box<dyn std::error::Error>> {
        let client = Client::connect(super::ADDRESS.wait(), Options::default()).await?;
        let hold = Mutex::new(&client, "/locks/report").lock().await?;
        println!("nobody else has the lock: token {}", hold.fence());
        hold.release().await?;

        let (_, _, changed) = client.get_watch("/app").await?;
        client.set("/app", "new", None).await?;
        println!("/app: {}", changed.event().await?.kind);

        let lead = LeaderLatch::new(&client, "/leaders/api").lead().await?;
        println!("this program leads");
        lead.release().await?;
        client.close().await;
        Ok(())
    }

    pub(super) fn run() {
        main().unwrap();
    }
}

async fn lock(client: Client) -> Done {
    let hold = Mutex::new(&client, "/locks/report").lock().await?;
    tokio::select! {
        () = send_report(hold.fence()) => hold.release().await?,
        why = hold.lost() => eprintln!("the report is not sent: {why}"),
    }
    Ok(())
}

async fn configuration(client: Client) -> Done {
    let limits = Config::<Limits>::new(&client, "/app/limits");
    println!("{} requests", limits.get().await?.requests);
    Ok(())
}

async fn membership(client: Client) -> Done {
    let group = Group::new(&client, "/workers");
    let me = group.join("host-a").await?;
    println!("{} workers", group.members().await?.len());
    me.leave().await?;
    Ok(())
}

async fn naming(client: Client) -> Result<i64, Box<dyn Error>> {
    let number = Counter::new(&client, "/order-numbers").add(1).await?;
    Ok(number)
}

async fn discovery(client: Client) -> Done {
    let web = Discovery::new(&client, "/services").provider("web", Strategy::RoundRobin);
    if let Some(instance) = web.choose().await? {
        println!("{}", instance.uri());
    }
    Ok(())
}

async fn synchronisation(client: Client) -> Done {
    let steps = DoubleBarrier::new(&client, "/steps/import", 2);
    let inside = steps.enter().await?;
    inside.leave().await?;
    Ok(())
}

async fn queue(client: Client) -> Done {
    let queue = Queue::new(&client, "/mails");
    queue.put("to all").await?;
    let item = queue.take().await?;
    send(item.data());
    item.done().await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_blocks_run() {
    let lab = Lab::start().await;
    let (client, other) = (lab.client().await, lab.client().await);
    let all = async {
        // Create the nodes that the preceding shell examples would have created.
        for (path, data) in [("/app", ""), ("/app/limits", r#"{"requests":200}"#)] {
            let (open, mode) = (acl::open(), CreateMode::Persistent);
            other.create(path, data, &open, mode).await?;
        }
        let web = Instance::new("web").address("10.0.0.5");
        let _web = Discovery::new(&other, "/services").register(web).await?;

        ADDRESS.get_or_init(|| lab.address.to_string());
        tokio::task::spawn_blocking(first_program::run).await?;
        assert_eq!(other.get("/app").await?.0.as_deref(), Some(&b"new"[..]));
        lock(client.clone()).await?;
        configuration(client.clone()).await?;
        membership(client.clone()).await?;
        assert_eq!(naming(client.clone()).await?, 1);
        discovery(client.clone()).await?;
        let both = [client.clone(), other.clone()];
        let [here, there] = both.map(synchronisation);
        tokio::try_join!(here, there)?;
        queue(client.clone()).await?;
        assert!(Queue::new(&other, "/mails").is_empty().await?);
        Done::Ok(())
    };
    timeout(DEADLINE, all).await.unwrap().unwrap();
}

#[test]
fn the_manual_has_what_runs_here() {
    let unindented = |text: &str| -> String {
        let lines = text.lines().map(str::trim_start);
        lines.collect::<Vec<_>>().join("\n")
    };
    let here = unindented(include_str!("manual.rs"));
    let manual = include_str!("../../../../docs/guides/recipes.md");
    let blocks: Vec<&str> = manual
        .split("\n```rust\n")
        .skip(1)
        .filter_map(|rest| rest.split("\n```").next())
        .collect();
    assert_eq!(blocks.len(), 8);
    for block in blocks {
        let block = block.replace("\"localhost:2181\"", "super::ADDRESS.wait()");
        assert!(here.contains(&unindented(&block)), "not here:\n{block}");
    }
}
