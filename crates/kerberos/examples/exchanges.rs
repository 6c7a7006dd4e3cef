//! Tests the crate against a real KDC, which `interop/auth/kerberos` configures in `KRB5_CONFIG`.
//!
//! `exchanges SERVICE KEYTAB CLIENT KEYTAB` runs the acceptor and the initiator against each other.
//! `exchanges accept SERVICE KEYTAB` and `exchanges connect SERVICE [CLIENT KEYTAB]` run one side,
//! which reads and writes one hexadecimal token per line. After `kinit`, `connect` needs no keytab.

use std::process::ExitCode;

use zooid_kerberos::{Login, Service};
use zooid_sasl::jaas::Krb5LoginOptions;
use zooid_sasl::{Acceptor, AcceptorStep, Initiator, SaslError};

type Failure = Box<dyn std::error::Error>;
type Check<'a> = (&'a str, &'a dyn Fn() -> Result<(), Failure>);

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let outcome = match words[..] {
        ["accept", service, keytab] => accept(&login(service, keytab)),
        ["connect", service] => connect(service, &Krb5LoginOptions::default()),
        ["connect", service, client, keytab] => connect(service, &login(client, keytab)),
        [service, service_keys, client, client_keys] => {
            return both_ends(service, service_keys, client, client_keys);
        }
        _ => Err("the words are in the first lines of this example".into()),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("{why}");
            ExitCode::FAILURE
        }
    }
}

fn login(principal: &str, keytab: &str) -> Krb5LoginOptions {
    Krb5LoginOptions {
        principal: Some(principal.to_owned()),
        keytab: Some(keytab.to_owned()),
        ..Krb5LoginOptions::default()
    }
}

fn accept(login: &Krb5LoginOptions) -> Result<(), Failure> {
    let mut acceptor = Service::open(login)?.acceptor();
    answer_lines(|token| {
        Ok(match acceptor.step(token)? {
            AcceptorStep::Continue(token) => (None, token),
            AcceptorStep::Done { token, id } => (Some(id), token.unwrap_or_default()),
        })
    })
}

fn connect(service: &str, login: &Krb5LoginOptions) -> Result<(), Failure> {
    let mut initiator = Login::open(login)?.initiator(service)?;
    answer_lines(|token| {
        let answer = initiator.step(token)?.unwrap_or_default();
        Ok((initiator.is_complete().then(|| "-".to_owned()), answer))
    })
}

/// Prints `token HEX`, `done NAME HEX` or `refused WHY` for each line.
fn answer_lines(
    mut step: impl FnMut(&[u8]) -> Result<(Option<String>, Vec<u8>), SaslError>,
) -> Result<(), Failure> {
    for line in std::io::stdin().lines() {
        match step(&hex::decode(line?)?) {
            Ok((done, token)) => {
                let answer = done.map_or("token ".to_owned(), |id| format!("done {id} "));
                println!("{answer}{}", hex::encode(token));
            }
            Err(why) => println!("refused {why}"),
        }
    }
    Ok(())
}

fn both_ends(service: &str, service_keys: &str, client: &str, client_keys: &str) -> ExitCode {
    let accepts = login(service, service_keys);
    let connects = login(client, client_keys);

    let both = || {
        let server = Service::open(&accepts)?;
        let client = Login::open(&connects)?;
        for _ in 0..3 {
            let name = exchange(&mut server.acceptor(), &mut client.initiator(service)?)?;
            let expected = connects.principal.as_deref().unwrap_or_default();
            same(name.split('@').next(), Some(expected))?;
            same(name.contains('@'), true)?;
        }
        Ok(())
    };
    let replay = || {
        let server = Service::open(&accepts)?;
        let mut client = Login::open(&connects)?.initiator(service)?;
        let token = client.step(&[])?.unwrap_or_default();
        server.acceptor().step(&token)?;
        refused(server.acceptor().step(&token), "Request is a replay")
    };
    let garbage = || {
        let server = Service::open(&accepts)?;
        for token in [&b""[..], b"\x60", b"n,,n=bob,r=x", &[0xff; 70_000]] {
            refused(server.acceptor().step(token), "refused")?;
        }
        let mut client = Login::open(&connects)?.initiator(service)?;
        client.step(&[])?;
        refused(client.step(b"rspauth=0"), service)?;
        refused(client.step(b""), "after the exchange ended")
    };
    let changed = || {
        let server = Service::open(&accepts)?;
        let mut client = Login::open(&connects)?.initiator(service)?;
        let mut token = client.step(&[])?.unwrap_or_default();
        let middle = token.len() / 2;
        token[middle] ^= 1;
        refused(server.acceptor().step(&token), "refused")
    };
    let wrong_key = || {
        // The server has the key of the client, not that of the service.
        let keys = Service::open(&Krb5LoginOptions {
            principal: None,
            ..login("", client_keys)
        })?;
        let mut client = Login::open(&connects)?.initiator(service)?;
        let token = client.step(&[])?.unwrap_or_default();
        refused(keys.acceptor().step(&token), "refused")
    };
    let explained = || {
        let missing = login(service, "/nowhere/zk.keytab");
        refused(Service::open(&missing).map(|_| ()), "/nowhere/zk.keytab")?;
        refused(Login::open(&missing).map(|_| ()), "/nowhere/zk.keytab")?;
        refused(
            Service::open(&login("other/host", service_keys)).map(|_| ()),
            "other/host",
        )?;
        let client = Login::open(&connects)?;
        refused(
            client.initiator("nobody/nowhere")?.step(&[]),
            "nobody/nowhere",
        )
    };
    let checks: [Check<'_>; 6] = [
        ("both ends agree on the name of the client", &both),
        ("a token is good once", &replay),
        ("what is not a token is refused", &garbage),
        ("a changed ticket is refused", &changed),
        ("a ticket for another service is refused", &wrong_key),
        ("errors name the principal and the file", &explained),
    ];
    let mut failed = 0;
    for (name, check) in checks {
        match check() {
            Ok(()) => println!("ok {name}"),
            Err(why) => {
                println!("FAIL {name}: {why}");
                failed += 1;
            }
        }
    }
    println!("{} passed, {failed} failed", checks.len() - failed);
    ExitCode::from(u8::from(failed > 0))
}

/// Runs an exchange to completion and returns the authenticated principal.
fn exchange(server: &mut dyn Acceptor, client: &mut dyn Initiator) -> Result<String, Failure> {
    let mut token = Vec::new();
    loop {
        let answer = client.step(&token)?.ok_or("the client says nothing")?;
        match server.step(&answer)? {
            AcceptorStep::Continue(next) => token = next,
            AcceptorStep::Done { token, id } => {
                client.step(&token.unwrap_or_default())?;
                same(client.is_complete(), true)?;
                return Ok(id);
            }
        }
    }
}

fn same<T: PartialEq + std::fmt::Debug>(got: T, want: T) -> Result<(), Failure> {
    match got == want {
        true => Ok(()),
        false => Err(format!("got {got:?}, want {want:?}").into()),
    }
}

fn refused<T, E: std::fmt::Display>(outcome: Result<T, E>, part: &str) -> Result<(), Failure> {
    match outcome {
        Ok(_) => Err("it was accepted".into()),
        Err(why) if why.to_string().contains(part) => Ok(()),
        Err(why) => Err(format!("{part:?} is not in {why}").into()),
    }
}
