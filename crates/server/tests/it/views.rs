//! Tests the data API's views of running servers: members, sessions, recipes, history and backups.

use serde_json::Value;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use zooid_client::{Acl, Client, CreateMode, Options, acl};
use zooid_config::{Config, ConfigSources};
use zooid_ports::free_address;
use zooid_server::{StartError, serve};

const DEADLINE: Duration = Duration::from_secs(120);

/// Credentials that count as an administrator's while `/` has an open ACL.
const OPERATOR: &str = "Authorization: digest op:pw\r\n";

/// The same credentials as `curl -u op:pw` sends them.
const BASIC: &str = "Authorization: Basic b3A6cHc=\r\n";

struct Running {
    clients: SocketAddr,
    http: SocketAddr,
    stop: oneshot::Sender<()>,
    ended: JoinHandle<Result<(), StartError>>,
}

impl Running {
    fn start(dir: &Path, host: [u8; 4], lines: &str) -> Running {
        let (clients, http) = (free_address(host), free_address(host));
        Running::start_at(dir, (clients, http), lines)
    }

    fn start_at(dir: &Path, (clients, http): (SocketAddr, SocketAddr), lines: &str) -> Running {
        let text = format!(
            "dataDir={}\ntickTime=2000\nclientPort={}\nclientPortAddress={}\nadmin.serverPort={}\n\
             admin.serverAddress={}\n{lines}",
            dir.display(),
            clients.port(),
            clients.ip(),
            http.port(),
            http.ip(),
        );
        let config = Config::load(ConfigSources {
            text: Some(text.into_bytes()),
            ..ConfigSources::default()
        });
        let config = config.unwrap_or_else(|error| panic!("{error}")).config;
        let (stop, stopped) = oneshot::channel();
        let stopped = async move {
            let _ = stopped.await;
        };
        Running {
            clients,
            http,
            stop,
            ended: tokio::spawn(serve(config, stopped)),
        }
    }

    async fn client(&self) -> Client {
        let start = Instant::now();
        loop {
            match Client::connect(&self.clients.to_string(), Options::default()).await {
                Ok(client) => return client,
                Err(error) => assert!(start.elapsed() < DEADLINE, "{error}"),
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Returns the status and body of the response.
    async fn ask(&self, method: &str, path: &str, headers: &str) -> (u16, Value) {
        let mut socket = TcpStream::connect(self.http).await.unwrap();
        let host = self.http;
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{headers}\r\n"
        );
        socket.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        socket.read_to_string(&mut answer).await.unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        let status = head.split(' ').nth(1).unwrap().parse().unwrap();
        (status, serde_json::from_str(body).unwrap_or_default())
    }

    async fn get(&self, path: &str) -> Value {
        let (status, body) = self.ask("GET", path, "").await;
        assert_eq!(status, 200, "{path}: {body}");
        body
    }

    async fn end(self) {
        self.stop.send(()).unwrap();
        let ended = tokio::time::timeout(DEADLINE, self.ended).await;
        ended.expect("it stops").unwrap().unwrap();
    }
}

async fn create(
    client: &Client,
    path: &str,
    data: &str,
    list: &[Acl<'static>],
    mode: CreateMode,
) -> String {
    let made = client.create(path, data.as_bytes(), list, mode).await;
    made.unwrap_or_else(|error| panic!("{path}: {error}"))
}

fn of(client: &Client) -> String {
    format!("0x{:x}", client.credentials().id)
}

fn texts(list: &Value, key: &str) -> Vec<String> {
    let all = list.as_array().into_iter().flatten();
    all.map(|one| one[key].as_str().unwrap_or("?").to_owned())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_shows_its_wait_queue_and_new_holder() {
    let dir = tempfile::tempdir().unwrap();
    let server = Running::start(dir.path(), [127, 0, 0, 61], "");
    let (first, second) = (server.client().await, server.client().await);
    let open = acl::open();
    for path in ["/locks", "/locks/a"] {
        create(&first, path, "", &open, CreateMode::Persistent).await;
    }
    let name = |n| format!("/locks/a/_c_0000000{n}-0000-4000-8000-000000000000-lock-");
    let mode = CreateMode::EphemeralSequential;
    let held = create(&first, &name(2), "job 1", &open, mode).await;
    let waits = create(&second, &name(1), "job 2", &open, mode).await;
    // Any caller can see this node's name in the wait queue, but not its owner.
    let closed = [Acl::new(31, "auth", "")];
    first.add_auth("digest", b"op:pw").await.unwrap();
    create(&first, &name(3), "job 3", &closed, mode).await;
    let _watch = second.get_watch(&held).await.unwrap();

    let found = server.get("/v1/recipes").await;
    let lock = &found["recipes"][0];
    assert_eq!(
        (&found["complete"], &lock["kind"]),
        (&true.into(), &"lock".into()),
        "{found}"
    );
    assert_eq!(
        texts(&lock["members"], "session"),
        [&*of(&first), &of(&second), "?"]
    );
    assert_eq!(texts(&lock["members"], "data"), ["job 1", "job 2", "?"]);
    assert_eq!(lock["members"][0]["holds"], true);
    assert_eq!(lock["members"][1]["holds"], false);

    for path in ["/q", "/q/entries", "/q/taken"] {
        create(&first, path, "", &open, CreateMode::Persistent).await;
    }
    let item = "/q/entries/entry-100-";
    let item = create(&first, item, "", &open, CreateMode::PersistentSequential).await;
    create(
        &first,
        "/q/entries/entry-100-0000000009",
        "",
        &open,
        CreateMode::Persistent,
    )
    .await;
    let taken = item.replace("entries", "taken");
    create(&second, &taken, "", &open, CreateMode::Ephemeral).await;
    let found = server.get("/v1/recipes?prefix=/q/").await;
    let queue = &found["recipes"][0];
    assert_eq!(
        (&queue["path"], &queue["total"]),
        (&"/q".into(), &2.into()),
        "{found}"
    );
    assert_eq!(texts(&queue["members"], "session"), [&of(&second), "?"]);

    let all = server.get("/v1/sessions?limit=1").await;
    assert_eq!(
        (&all["total"], &all["next"]),
        (&2.into(), &of(&first).into()),
        "{all}"
    );
    let rest = server
        .get(&format!("/v1/sessions?after={}", of(&first)))
        .await;
    assert_eq!(texts(&rest["sessions"], "session"), [of(&second)]);
    let one = format!("/v1/sessions/{}", of(&second));
    let shown = server.get(&one).await;
    assert_eq!(
        shown["ephemeral_paths"],
        Value::from([&*waits, &taken].map(str::to_owned).to_vec())
    );
    assert_eq!(shown["watched"][0]["path"], *held);
    assert_eq!(shown["waits"][0]["place"], 1);

    let holder = format!("/v1/sessions/{}", of(&first));
    assert_eq!(server.get(&holder).await["holds"][0]["path"], "/locks/a");
    assert_eq!(server.ask("DELETE", &holder, "").await.0, 401);
    // An ACL protects a node, so the open root is not enough.
    assert_eq!(server.ask("DELETE", &holder, BASIC).await.0, 403);
    let root = [&open[..], &closed].concat();
    first.set_acl("/", &root, None).await.unwrap();
    assert_eq!(server.ask("DELETE", &holder, BASIC).await.0, 204);
    assert_eq!(server.ask("GET", &holder, "").await.0, 404);
    assert_eq!(server.ask("DELETE", &holder, OPERATOR).await.0, 404);
    let found = server.get("/v1/recipes?prefix=/locks").await;
    let members = &found["recipes"][0]["members"];
    assert_eq!(
        (texts(members, "session"), &members[0]["holds"]),
        (vec![of(&second)], &true.into())
    );
    for (path, status) in [
        ("/v1/sessions/x", 400),
        ("/v1/sessions/0x1", 404),
        ("/v1/recipes?prefix=a", 400),
        ("/v1/sessions?limit=0", 400),
        ("/v1/history/a?before=1", 400),
        ("/v1/history?before=0x8000000000000000", 200),
        ("/v1/sessions?after=0x7fffffffffffffff", 200),
    ] {
        assert_eq!(server.ask("GET", path, "").await.0, status, "{path}");
    }
    second.close().await;
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn links_are_shown_to_those_who_may_read_them() {
    let dir = tempfile::tempdir().unwrap();
    let server = Running::start(dir.path(), [127, 0, 0, 66], "");
    let client = server.client().await;
    let open = acl::open();
    let none = server.get("/v1/links").await;
    assert_eq!(
        (&none["links"], &none["closed"]),
        (&Value::Array(vec![]), &Value::Array(vec![]))
    );
    let state = r#"{"place":"0x9","head":"0x9","applied":7}"#;
    for (path, data) in [
        ("/zooid", ""),
        ("/zooid/links", ""),
        ("/zooid/links/berlin", state),
        ("/my app", ""),
        ("/zooid/closed", "/my app 0x2A\n"),
    ] {
        create(&client, path, data, &open, CreateMode::Persistent).await;
    }
    client.add_auth("digest", b"op:pw").await.unwrap();
    let own = [Acl::new(31, "auth", "")];
    create(
        &client,
        "/zooid/links/secret",
        state,
        &own,
        CreateMode::Persistent,
    )
    .await;
    let found = server.get("/v1/links").await;
    assert_eq!(texts(&found["links"], "name"), ["berlin", "secret"]);
    assert_eq!(texts(&found["closed"], "path"), ["/my app"]);
    assert_eq!(texts(&found["closed"], "session"), ["0x2a"]);
    let (shown, hidden) = (&found["links"][0], &found["links"][1]);
    assert_eq!(
        (&shown["works"], &shown["lag_ms"], &shown["applied"]),
        (&true.into(), &0.into(), &7.into())
    );
    assert_eq!(hidden.get("applied"), None, "{found}");
    let (_, all) = server.ask("GET", "/v1/links", OPERATOR).await;
    assert_eq!(all["links"][1]["applied"], 7);
    // The server is healthy, so the request does not wait for a leader.
    let (status, refused) = server.ask("DELETE", "/v1/nodes/my%20app", "").await;
    assert_eq!((status, &refused["code"]), (409, &"NotReadOnly".into()));
    client.set_acl("/zooid/closed", &own, None).await.unwrap();
    let rest = server.get("/v1/links").await;
    assert_eq!(texts(&rest["links"], "name"), ["berlin", "secret"]);
    assert_eq!(rest["closed"], Value::Null);
    drop(client);
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_history_requires_read_permission() {
    let dir = tempfile::tempdir().unwrap();
    let server = Running::start(dir.path(), [127, 0, 0, 62], "");
    let client = server.client().await;
    client.add_auth("digest", b"op:pw").await.unwrap();
    let open = acl::open();
    let closed = [Acl::new(31, "auth", "")];
    create(&client, "/app", "", &open, CreateMode::Persistent).await;
    create(&client, "/app/a", "secret", &closed, CreateMode::Persistent).await;
    for text in ["secret too", "more"] {
        client.set("/app/a", text.as_bytes(), None).await.unwrap();
    }
    assert_eq!(server.ask("GET", "/v1/history/app/a", "").await.0, 403);
    client.set_acl("/app/a", &open, None).await.unwrap();
    client.set("/app/a", b"\xff", None).await.unwrap();

    let all = server.get("/v1/history/app/a").await;
    assert_eq!(
        texts(&all["changes"], "kind"),
        ["set", "acl", "set", "set", "create"]
    );
    assert_eq!(all["changes"][0]["data"], "/w==");
    assert_eq!(all["changes"][2]["hidden"], true, "{all}");
    assert!(!all.to_string().contains("secret"), "{all}");
    let (_, told) = server.ask("GET", "/v1/history/app/a", OPERATOR).await;
    assert_eq!(
        texts(&told["changes"], "data")[2..],
        ["more", "secret too", "secret"]
    );

    // Paging gives the same result.
    let (mut pieces, mut next) = (Vec::new(), String::new());
    loop {
        let path = format!("/v1/history/app/a?limit=2{next}");
        let piece = server.ask("GET", &path, OPERATOR).await.1;
        pieces.extend(piece["changes"].as_array().unwrap().clone());
        match &piece["next"] {
            Value::String(mark) => next = format!("&before={mark}"),
            _ => break,
        }
    }
    assert_eq!(Value::from(pieces), told["changes"]);

    // Delete the node and create another with the same path.
    client.delete("/app/a", None).await.unwrap();
    create(&client, "/app/b", "secret", &closed, CreateMode::Persistent).await;
    client.set("/app/b", b"secret too", None).await.unwrap();
    client.delete("/app/b", None).await.unwrap();
    let gone = server.get("/v1/history/app/b").await;
    assert_eq!(texts(&gone["changes"], "kind"), ["delete", "create"]);
    let gone = server.get("/v1/history/app/a").await;
    assert_eq!(texts(&gone["changes"], "kind")[..2], ["delete", "set"]);
    create(&client, "/app/a", "new", &open, CreateMode::Persistent).await;
    let again = server.get("/v1/history/app/a").await;
    assert_eq!(texts(&again["changes"], "kind")[..2], ["create", "delete"]);
    assert!(!again.to_string().contains("secret"), "{again}");
    assert_eq!(server.ask("GET", "/v1/history/none/below", "").await.0, 404);
    client.close().await;
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_tells_what_a_restore_would_change() {
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().join("backup");
    let lines = format!(
        "backup.place={}\nbackup.intervalInSeconds=1\n",
        place.display()
    );
    let server = Running::start(&dir.path().join("data"), [127, 0, 0, 63], &lines);
    let client = server.client().await;
    let open = acl::open();
    for path in ["/stays", "/changes", "/goes"] {
        create(&client, path, "then", &open, CreateMode::Persistent).await;
    }
    let (_, stat) = client.get("/goes").await.unwrap();
    let preview = format!("/v1/backups?zxid=0x{:x}", stat.czxid);
    let start = Instant::now();
    // The first backup starts at the server's first poll.
    let kept = async || loop {
        let (status, found) = server.ask("GET", &preview, "").await;
        if status == 200 {
            break found;
        }
        assert!(start.elapsed() < DEADLINE, "{found}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    let same = kept().await;
    assert_eq!(same["first"], Value::Array(Vec::new()), "{same}");
    client.set("/changes", b"now", None).await.unwrap();
    client.delete("/goes", None).await.unwrap();
    create(&client, "/new", "", &open, CreateMode::Persistent).await;
    let found = kept().await;
    let first: Vec<String> = texts(&found["first"], "kind")
        .into_iter()
        .zip(texts(&found["first"], "path"))
        .map(|(kind, path)| format!("{kind} {path}"))
        .collect();
    assert_eq!(
        first,
        ["change /changes", "create /goes", "delete /new"],
        "{found}"
    );
    assert_eq!(
        (&found["created"], &found["complete"]),
        (&1.into(), &true.into())
    );
    // The server reports its role after the round that has stored the snapshot.
    let all = loop {
        let all = server.get("/v1/backups").await;
        if all["writes"] == true {
            break all;
        }
        assert!(start.elapsed() < DEADLINE, "{all}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    assert!(!all["points"].as_array().unwrap().is_empty(), "{all}");
    assert_eq!(server.ask("GET", "/v1/backups?time=soon", "").await.0, 400);
    client.close().await;
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_has_the_changes_that_the_log_lacks() {
    let dir = tempfile::tempdir().unwrap();
    let (data, place) = (dir.path().join("data"), dir.path().join("backup"));
    let lines = format!(
        "backup.place={}\nbackup.intervalInSeconds=1\n",
        place.display()
    );
    let server = Running::start(&data, [127, 0, 0, 65], &lines);
    let client = server.client().await;
    let start = Instant::now();
    // Wait for the first snapshot.
    while server.ask("GET", "/v1/backups?time=latest", "").await.0 != 200 {
        assert!(start.elapsed() < DEADLINE);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    create(&client, "/a", "0", &acl::open(), CreateMode::Persistent).await;
    client.set("/a", b"1", None).await.unwrap();
    client.close().await;
    let logs = || {
        let files = std::fs::read_dir(data.join("version-2")).unwrap();
        let files = files.map(|file| file.unwrap().path());
        let is_log = |path: &std::path::PathBuf| {
            path.file_name()
                .unwrap()
                .to_string_lossy()
                .starts_with("log.")
        };
        files.filter(is_log).collect::<Vec<_>>()
    };
    let old = logs();
    // The server archives its last transactions before it exits.
    server.end().await;
    let server = Running::start(&data, [127, 0, 0, 65], &lines);
    let client = server.client().await;
    client.set("/a", b"2", None).await.unwrap();
    assert!(logs().len() > old.len());
    for log in old {
        std::fs::remove_file(log).unwrap();
    }
    let found = server.get("/v1/history/a").await;
    assert_eq!(texts(&found["changes"], "data"), ["2", "1", "0"], "{found}");
    assert_eq!(
        (&found["next"], &found["trouble"]),
        (&Value::Null, &Value::Null)
    );
    client.close().await;
    server.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_member_knows_all_of_them() {
    const HOST: [u8; 4] = [127, 0, 0, 64];
    let dir = tempfile::tempdir().unwrap();
    let places: Vec<_> = (0..3)
        .map(|_| (free_address(HOST), free_address(HOST)))
        .collect();
    let lines: String = places
        .iter()
        .enumerate()
        .map(|(at, (clients, _))| {
            let [quorum, election] = [free_address(HOST), free_address(HOST)].map(|at| at.port());
            format!(
                "server.{}=127.0.0.64:{quorum}:{election};127.0.0.64:{}\n",
                at + 1,
                clients.port()
            )
        })
        .collect();
    let mut members: Vec<Running> = (places.iter().enumerate())
        .map(|(at, place)| {
            let data = dir.path().join(at.to_string());
            std::fs::create_dir_all(&data).unwrap();
            std::fs::write(data.join("myid"), (at + 1).to_string()).unwrap();
            let lines = format!("{lines}initLimit=10\nsyncLimit=5\n");
            Running::start_at(&data, *place, &lines)
        })
        .collect();
    let client = members[0].client().await;
    let start = Instant::now();
    let state = async |member: &Running, wanted: &str| loop {
        let found = member.get("/v1/members").await;
        if found["state"] == wanted {
            break found;
        }
        assert!(start.elapsed() < DEADLINE, "{found}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    for (at, member) in members.iter().enumerate() {
        let found = state(member, "healthy").await;
        assert_eq!(
            (&found["own"], &found["survives_one_loss"]),
            (&(at + 1).into(), &true.into())
        );
        let mut roles = texts(&found["members"], "role");
        roles.sort();
        assert_eq!(roles, ["follower", "follower", "leader"], "{found}");
    }
    let elections = members[0].get("/v1/elections").await;
    assert_eq!(elections["epochs"][0]["epoch"], 1, "{elections}");
    assert!(
        elections["roles"].as_array().unwrap().len() >= 2,
        "{elections}"
    );

    // Any member can close a session, whichever one its client is connected to.
    let lost = members[1].client().await;
    let name = "/lost";
    create(&lost, name, "", &acl::open(), CreateMode::Ephemeral).await;
    for member in &members {
        let path = format!("/v1/sessions/{}", of(&lost));
        while member.ask("GET", &path, "").await.1["ephemeral_paths"][0] != name {
            assert!(start.elapsed() < DEADLINE);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    let session = format!("/v1/sessions/{}", of(&lost));
    assert_eq!(members[2].ask("DELETE", &session, OPERATOR).await.0, 204);
    client.sync("/").await.unwrap();
    assert_eq!(client.exists(name).await.unwrap(), None);

    members.pop().unwrap().end().await;
    let found = state(&members[0], "warning").await;
    assert_eq!(found["members"][0]["may_stop"], false, "{found}");
    assert!(found["members"][2]["trouble"].is_string(), "{found}");
    client.close().await;
    for member in members {
        member.end().await;
    }
}
