//! Tests sessions with TLS and SASL against a minimal mock server.

#![cfg(feature = "tls")]

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use zooid_client::{Client, Error, ErrorCode, Login, Options, Security, SessionState, Stream, Tls};
use zooid_proto::client::{ConnectResponse, ReplyHeader, RequestHeader, SaslRequest};
use zooid_proto::{Jute, OpCode, Reader, Writer};
use zooid_sasl::{Acceptor, AcceptorStep, PasswordAcceptor, Service, Users};
use zooid_tls::{ClientAuth, Context, Settings, StoreFile};

const DEADLINE: Duration = Duration::from_secs(60);

/// Creates a self-signed certificate for `name` and, unless that is `elsewhere`, for 127.0.0.1.
fn identity(dir: &Path, name: &str) -> PathBuf {
    let key = KeyPair::generate().unwrap();
    let names = [name.to_owned(), "127.0.0.1".to_owned()];
    let names = if name == "elsewhere" {
        &names[..1]
    } else {
        &names[..]
    };
    let mut certificate = CertificateParams::new(names).unwrap();
    if name == "expired" {
        certificate.not_after = date_time_ymd(2020, 1, 1);
    }
    let certificate = certificate.self_signed(&key).unwrap();
    let file = dir.join(format!("{name}.pem"));
    std::fs::write(&file, key.serialize_pem() + &certificate.pem()).unwrap();
    file
}

fn tls(trust: &Path) -> Tls {
    let settings = Settings {
        trust: Some(StoreFile::at(trust)),
        client_auth: ClientAuth::None,
        ..Settings::default()
    };
    Context::load(settings).unwrap().into()
}

/// A mock server that uses either a certificate or plaintext.
struct Server {
    address: SocketAddr,
    logins: Arc<AtomicUsize>,
}

impl Server {
    async fn start(certificate: Option<&Path>) -> Server {
        let tls = certificate.map(|certificate| {
            let settings = Settings {
                keys: Some(StoreFile::at(certificate)),
                client_auth: ClientAuth::None,
                ..Settings::default()
            };
            let context = Context::load(settings).unwrap();
            Tls::new(move |_| context.accept())
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let logins = Arc::new(AtomicUsize::new(0));
        let counted = logins.clone();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let (tls, logins) = (tls.clone(), counted.clone());
                tokio::spawn(async move {
                    // The client may disconnect at any point.
                    let _ = serve(socket, tls, &logins).await;
                });
            }
        });
        Server { address, logins }
    }

    async fn connect(&self, tls: Option<Tls>, login: Option<Login>) -> Result<Client, Error> {
        let options = Options {
            // No test waits this long, because a permanent failure ends the connect immediately.
            patience: 10 * DEADLINE,
            ..Options::default()
        };
        let security = Security { tls, login };
        let address = self.address.to_string();
        let connecting = Client::connect_secure(&address, options, &security);
        timeout(DEADLINE, connecting).await.expect("an answer")
    }
}

/// Authenticates `bob` and answers `exists` with `NoNode`. Any other request closes the connection.
async fn serve(socket: TcpStream, tls: Option<Tls>, logins: &AtomicUsize) -> std::io::Result<()> {
    let mut stream = Stream::new(socket, tls.as_ref(), "client").await?;
    let mut users = Users::new([1; 32]);
    users.add(Service::CLIENTS, "bob", &"bobsecret".into());
    let mut passwords = PasswordAcceptor::new(Service::CLIENTS, Arc::new(users), [2; 30]);
    let mut greeted = false;
    loop {
        let frame = frame(&mut stream).await?;
        let mut reply = vec![0; 4];
        let to = &mut Writer::for_network(&mut reply);
        if !std::mem::replace(&mut greeted, true) {
            let hello = ConnectResponse {
                timeout_ms: 30_000,
                session_id: 7,
                password: [1; 16],
                read_only: Some(false),
            };
            hello.write(to);
        } else {
            let from = &mut Reader::new(&frame);
            let header = RequestHeader::read(from).unwrap();
            let answer = |err: i32| ReplyHeader {
                xid: header.xid,
                zxid: 0,
                err,
            };
            if header.op == OpCode::Sasl.code() {
                let token = SaslRequest::read(from).unwrap().token.unwrap_or_default();
                let (err, token) = match passwords.step(&token) {
                    Ok(AcceptorStep::Continue(token)) => (0, Some(token)),
                    Ok(AcceptorStep::Done { token, id }) => {
                        assert_eq!(id, "bob");
                        logins.fetch_add(1, Ordering::Relaxed);
                        (0, token)
                    }
                    Err(_) => (ErrorCode::AuthFailed.code(), None),
                };
                answer(err).write(to);
                let token = token.map(Into::into);
                SaslRequest { token }.write(to);
            } else if header.op == OpCode::Exists.code() {
                answer(ErrorCode::NoNode.code()).write(to);
            } else {
                return Ok(());
            }
        }
        let length = i32::try_from(reply.len() - 4).unwrap();
        reply[..4].copy_from_slice(&length.to_be_bytes());
        stream.send(&mut reply)?;
        stream.flush().await?;
    }
}

async fn frame(stream: &mut Stream) -> std::io::Result<BytesMut> {
    let mut input = BytesMut::new();
    loop {
        if let Some(length) = input.first_chunk::<4>() {
            let length = i32::from_be_bytes(*length) as usize;
            if input.len() >= 4 + length {
                input.advance(4);
                return Ok(input);
            }
        }
        if stream.receive(&mut input).await? == 0 {
            return Err(std::io::ErrorKind::UnexpectedEof.into());
        }
    }
}

#[tokio::test]
async fn each_connection_begins_with_a_login() {
    let dir = tempfile::tempdir().unwrap();
    let certificate = identity(dir.path(), "zk");
    let server = Server::start(Some(&certificate)).await;
    for login in [Login::digest_md5, Login::scram_sha_256] {
        server.logins.store(0, Ordering::Relaxed);
        let login = login("bob", "bobsecret".into());
        let client = server.connect(Some(tls(&certificate)), Some(login)).await;
        let client = client.unwrap();
        assert_eq!(client.exists("/a").await, Ok(None));
        // The server closes the connection.
        client.sync("/a").await.unwrap_err();
        assert_eq!(client.exists("/a").await, Ok(None));
        assert_eq!(server.logins.load(Ordering::Relaxed), 2);
        client.abandon().await;
    }
}

#[tokio::test]
async fn a_wrong_password_error_names_the_user() {
    let server = Server::start(None).await;
    for (login, mechanism) in [
        (Login::digest_md5("bob", "Mark".into()), "DIGEST-MD5"),
        (Login::scram_sha_256("bob", "Mark".into()), "SCRAM-SHA-256"),
    ] {
        let error = server.connect(None, Some(login)).await.unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::AuthFailed));
        let text = error.to_string();
        let told = text.contains("bob") && text.contains(mechanism) && !text.contains("Mark");
        assert!(told && !text.contains('\n'), "{text}");
    }
}

/// Returns the reason for a connect failure, which must be reported immediately.
async fn reason(server: &Server, tls: Option<Tls>) -> String {
    match server.connect(tls, None).await {
        Err(Error::Connect { attempts }) => attempts[0].reason.clone(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_server_that_cannot_be_trusted_is_not_tried_for_ever() {
    let dir = tempfile::tempdir().unwrap();
    let [right, foreign, elsewhere, expired] =
        ["zk", "foreign", "elsewhere", "expired"].map(|name| identity(dir.path(), name));
    let server = Server::start(Some(&right)).await;
    let text = reason(&server, Some(tls(&foreign))).await;
    assert!(text.contains("trust"), "{text}");
    let server = Server::start(Some(&elsewhere)).await;
    let text = reason(&server, Some(tls(&elsewhere))).await;
    assert!(
        text.contains("elsewhere") && text.contains("127.0.0.1"),
        "{text}"
    );
    let server = Server::start(Some(&expired)).await;
    let text = reason(&server, Some(tls(&expired))).await;
    assert!(text.contains("has expired"), "{text}");
}

#[tokio::test]
async fn a_lost_connection_says_why_it_does_not_come_back() {
    let dir = tempfile::tempdir().unwrap();
    let [first, second] = ["zk", "other"].map(|name| identity(dir.path(), name));
    let trusted = dir.path().join("trusted.pem");
    std::fs::copy(&first, &trusted).unwrap();
    let server = Server::start(Some(&first)).await;
    let client = server.connect(Some(tls(&trusted)), None).await.unwrap();
    assert_eq!(client.last_error(), None);
    let mut states = client.session_events();
    // The next connection reloads the file and trusts the other certificate.
    std::fs::copy(&second, &trusted).unwrap();
    client.sync("/a").await.unwrap_err();
    assert_eq!(states.next().await, Some(SessionState::Disconnected));
    let told = async {
        loop {
            match client.last_error() {
                Some(text) if text.contains("trust") => return,
                _ => tokio::time::sleep(Duration::from_millis(5)).await,
            }
        }
    };
    timeout(DEADLINE, told).await.expect("the cause");
}
