//! Tests paged listings, lists with data and recursive deletes, with and without the extensions.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use zooid_client::{
    Acl, ChildPages, Client, CreateMode, Dialer, ErrorCode, Options, ReadOp, Security,
    SessionState, acl, perms,
};
use zooid_proto::OpCode;
use zooid_proto::keeper::FEATURE_FLAGS;
use zooid_proto::keeper::op::{LIST_WITH_STAT_AND_DATA, REMOVE_RECURSIVE};
use zooid_proto::node_batch::READ_NODES;
use zooid_proto::paging::{FEATURES, LIST_PAGE};
use zooid_subtree::{BatchWriter, Status, Walker, Write, delete_all};
use zooid_subtree::{ReadFields, read_nodes};
use zooid_test::Server;

const GET_DATA: i32 = OpCode::GetData as i32;
const GET_CHILDREN: i32 = OpCode::GetChildren2 as i32;

/// Records a client's opcodes, and can make the server look like one without extensions.
#[derive(Clone, Default)]
struct Proxy {
    is_legacy: Arc<AtomicBool>,
    opcodes: Arc<Mutex<Vec<i32>>>,
    connection: Arc<Mutex<Option<JoinHandle<()>>>>,
}

impl Proxy {
    async fn connect(server: &Server, is_legacy: bool) -> (Proxy, Client) {
        let proxy = Proxy::default();
        proxy.is_legacy.store(is_legacy, Ordering::SeqCst);
        let handle = proxy.clone();
        let dial = Dialer::new(move |address: &str| {
            let (proxy, address) = (handle.clone(), address.to_owned());
            async move {
                let server = TcpStream::connect(address).await?;
                server.set_nodelay(true)?;
                let (client, ours) = tokio::io::duplex(1 << 20);
                let task = tokio::spawn(proxy.clone().forward(ours, server));
                *proxy.connection.lock().unwrap() = Some(task);
                Ok(client)
            }
        });
        let (options, security) = (Options::default(), Security::default());
        let client = Client::connect_through(&dial, server.address(), options, &security).await;
        (proxy, client.unwrap())
    }

    async fn forward(self, client: tokio::io::DuplexStream, mut server: TcpStream) {
        let (mut from_client, mut to_client) = tokio::io::split(client);
        let (mut from_server, mut to_server) = server.split();
        let is_legacy = self.is_legacy.load(Ordering::SeqCst);
        let requests = async {
            let mut is_handshake = true;
            while let Ok(length) = from_client.read_u32().await {
                let mut frame = length.to_be_bytes().to_vec();
                frame.resize(4 + length as usize, 0);
                from_client.read_exact(&mut frame[4..]).await?;
                let code = i32::from_be_bytes(frame[8..12].try_into().unwrap());
                if !std::mem::take(&mut is_handshake) && code != OpCode::Ping.code() {
                    self.opcodes.lock().unwrap().push(code);
                    let is_read_of =
                        |path: &str| code == GET_DATA && frame[16..].starts_with(path.as_bytes());
                    // Without discovery, the server closes the connection on an extension.
                    if is_legacy && (is_read_of(FEATURES) || is_read_of(FEATURE_FLAGS)) {
                        frame[17] = b'_';
                    }
                }
                to_server.write_all(&frame).await?;
            }
            std::io::Result::Ok(())
        };
        tokio::select! {
            _ = requests => {}
            _ = tokio::io::copy(&mut from_server, &mut to_client) => {}
        }
    }

    /// Closes the connection, and returns once the client has noticed.
    async fn fail_over(&self, client: &Client, is_legacy: bool) {
        self.is_legacy.store(is_legacy, Ordering::SeqCst);
        let mut events = client.session_events();
        self.connection.lock().unwrap().take().unwrap().abort();
        assert_eq!(events.next().await, Some(SessionState::Disconnected));
        self.take_opcodes();
    }

    fn take_opcodes(&self) -> Vec<i32> {
        std::mem::take(&mut self.opcodes.lock().unwrap())
    }
}

/// Creates `parent` with children whose data is their number, and returns their sorted names.
async fn populate(client: &Client, parent: &str, count: usize, name_bytes: usize) -> Vec<String> {
    let names: Vec<_> = (0..count).map(|n| format!("{n:0name_bytes$}")).collect();
    let children = names.iter().enumerate().rev();
    let children = children.map(|(n, name)| (format!("{parent}/{name}"), n));
    let mut writer = BatchWriter::new(client);
    for (path, number) in [(parent.to_owned(), 0)].into_iter().chain(children) {
        let create = Write::Create {
            path,
            data: Some(number.to_string().into()),
            acl: acl::open().to_vec(),
            mode: CreateMode::Persistent,
        };
        writer.push(create, ()).await.unwrap();
    }
    writer.flush().await.unwrap();
    let outcomes = writer.take_outcomes();
    assert!(outcomes.iter().all(|it| it.status == Status::Applied));
    names
}

async fn create(client: &Client, path: &str, data: &[u8], perms: i32) {
    let acl = [Acl::new(perms, "world", "anyone")];
    let created = client.create(path, data, &acl, CreateMode::Persistent);
    created.await.unwrap();
}

async fn rest(pages: &mut ChildPages) -> Vec<String> {
    let mut names = Vec::new();
    while let Some(page) = pages.next().await.unwrap() {
        assert!((1..=2048).contains(&page.len()));
        names.extend(page);
    }
    names
}

#[tokio::test]
async fn a_directory_above_one_megabyte_needs_only_small_replies() {
    let server = Server::start().await;
    let names = populate(&server.client().await, "/d", 3000, 400).await;
    let options = Options {
        max_reply: 256 << 10,
        ..Options::default()
    };
    let address = format!("{}/d", server.address());
    let client = Client::connect(&address, options).await.unwrap();
    assert!(client.get_children("/").await.is_err());

    let mut pages = client.list_children("/").await.unwrap();
    assert_eq!(pages.stat().num_children, 3000);
    assert!(rest(&mut pages).await == names);

    let mut walker = Walker::new(&client, "/").without_child_names();
    assert_eq!(walker.next().await.unwrap().unwrap().path(), "/");
    for (visited, name) in names.iter().enumerate() {
        assert_eq!(walker.unvisited(), 3000 - visited as u64);
        assert_eq!(&walker.next().await.unwrap().unwrap().path()[1..], name);
    }
    assert!(walker.next().await.unwrap().is_none());
    assert_eq!(walker.unvisited(), 0);

    let mut pages = client.list_children("/").await.unwrap();
    delete_all(&client, "/").await.unwrap();
    assert!(rest(&mut pages).await.len() < names.len());
    assert!(client.list_children("/").await.unwrap_err().is_no_node());
}

#[tokio::test]
async fn a_listing_continues_on_any_server_and_omits_later_children() {
    let server = Server::start().await;
    let other = server.client().await;
    let names = populate(&other, "/d", 1200, 400).await;
    let (proxy, client) = Proxy::connect(&server, false).await;
    client.exists("/d").await.unwrap();
    assert_eq!(proxy.take_opcodes(), [OpCode::Exists.code()]);

    let mut pages = client.list_children("/d").await.unwrap();
    let mut listed = pages.next().await.unwrap().unwrap();
    listed.extend(pages.next().await.unwrap().unwrap());
    assert_eq!(proxy.take_opcodes(), [GET_DATA, LIST_PAGE, LIST_PAGE]);
    proxy.fail_over(&client, false).await;
    listed.extend(pages.next().await.unwrap().unwrap());
    assert_eq!(proxy.take_opcodes(), [GET_DATA, LIST_PAGE]);
    proxy.fail_over(&client, true).await;
    listed.extend(rest(&mut pages).await);
    assert_eq!(proxy.take_opcodes(), [GET_DATA, GET_CHILDREN]);
    assert!(listed == names);

    proxy.fail_over(&client, false).await;
    let mut pages = client.list_children("/d").await.unwrap();
    create(&other, "/d/later", b"", perms::ALL).await;
    assert!(rest(&mut pages).await == names);

    create(&other, "/secret", b"", perms::CREATE).await;
    let error = client.list_children("/secret").await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::NoAuth));
}

#[tokio::test]
async fn extensions_save_requests_and_do_not_change_results() {
    let server = Server::start().await;
    let other = server.client().await;
    for is_legacy in [false, true] {
        let names = populate(&other, "/d", 300, 3).await;
        let (proxy, client) = Proxy::connect(&server, is_legacy).await;
        let children = client.get_children_with_data("/d").await.unwrap();
        assert!(children.iter().map(|child| &child.name).eq(&names));
        let (data, stat) = other.get("/d/299").await.unwrap();
        assert_eq!((&children[299].data, children[299].stat), (&data, stat));
        let expected = match is_legacy {
            false => vec![LIST_WITH_STAT_AND_DATA],
            true => [vec![GET_CHILDREN], vec![GET_DATA; 300]].concat(),
        };
        assert_eq!(proxy.take_opcodes()[2..], expected);

        // Discovery came first on this connection, and must not select Keeper's multiRead.
        let reads = [ReadOp::Get("/missing"), ReadOp::Get("/d")];
        let results = client.multi_read(&reads).await.unwrap();
        assert!(results[0].as_ref().unwrap_err().is_no_node() && results[1].is_ok());

        create(&other, "/d/secret", b"", perms::DELETE).await;
        let error = client.get_children_with_data("/d").await.unwrap_err();
        assert_eq!(error.to_string(), "GetData failed: NoAuth for /d/secret");

        delete_all(&client, "/d").await.unwrap();
        assert_eq!(other.exists("/d").await.unwrap(), None);
        let opcodes = proxy.take_opcodes();
        assert_eq!(opcodes.last() == Some(&REMOVE_RECURSIVE), !is_legacy);
    }
}

#[tokio::test]
async fn rejected_extensions_fall_back_to_ordinary_requests() {
    let server = Server::with("multiRead.maxResponseBytes=1000").await;
    let (proxy, client) = Proxy::connect(&server, false).await;
    populate(&client, "/d", 50, 3).await;
    assert_eq!(client.get_children_with_data("/d").await.unwrap().len(), 50);
    assert!(proxy.take_opcodes().contains(&LIST_PAGE));

    let error = client.try_delete_recursive("/d", 50).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::NotEmpty));
    create(&client, "/d/read-only", b"", perms::READ).await;
    delete_all(&client, "/d").await.unwrap();
    assert_eq!(client.exists("/d").await.unwrap(), None);
}

#[tokio::test]
async fn stored_feature_nodes_announce_nothing() {
    let server = Server::start().await;
    let (proxy, client) = Proxy::connect(&server, false).await;
    create(&client, "/zooid", b"", perms::ALL).await;
    create(&client, FEATURES, b"list_page\n", perms::ALL).await;
    create(&client, "/keeper", b"", perms::ALL).await;
    create(&client, FEATURE_FLAGS, &[0xff, 0xff], perms::ALL).await;
    proxy.take_opcodes();
    let children = client.get_children_with_data("/keeper").await.unwrap();
    assert_eq!(children.len(), 1);
    assert!(!client.try_delete_recursive("/keeper", 10).await.unwrap());
    let opcodes = proxy.take_opcodes();
    assert_eq!(opcodes, [GET_DATA, GET_DATA, GET_CHILDREN, GET_DATA]);
}

#[tokio::test(flavor = "multi_thread")]
async fn discovery_reports_a_missing_login() {
    let server = Server::with("enforce.auth.enabled=true\nenforce.auth.schemes=digest").await;
    let (proxy, client) = Proxy::connect(&server, false).await;
    let error = client.list_children("/").await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::SessionClosedRequireSaslAuth));
    assert_eq!(proxy.take_opcodes(), [GET_DATA]);
}

#[tokio::test]
async fn batched_reads_equal_single_reads() {
    let server = Server::start().await;
    let owner = server.client().await;
    populate(&owner, "/wide", 2100, 4).await;
    populate(&owner, "/long", 40, 9000).await;
    let masked = [
        Acl::new(perms::READ, "world", "anyone"),
        Acl::new(perms::ALL, "digest", "ann:hash"),
    ];
    let shown = [Acl::new(perms::ALL, "world", "anyone"), masked[1].clone()];
    let acls = [&masked[..], &masked, &shown, &masked[1..], &shown];
    let values = [
        None,
        Some(Vec::new()),
        Some(vec![1; 10_000]),
        Some(vec![2; 300_000]),
    ];
    let modes = [
        CreateMode::Persistent,
        CreateMode::Ephemeral,
        CreateMode::Container,
    ];
    for n in 0..60 {
        let path = format!("/wide/{:04}/child", n * 7);
        owner
            .create(&path, values[n % 4].as_deref(), acls[n % 5], modes[n % 3])
            .await
            .unwrap();
    }
    for fields in [ReadFields::ALL, ReadFields::CHILDREN] {
        let mut walks = Vec::new();
        for is_legacy in [false, true] {
            let (proxy, client) = Proxy::connect(&server, is_legacy).await;
            let (mut walker, mut nodes) = (Walker::new(&client, "/").fields(fields), Vec::new());
            while let Some(visit) = walker.next().await.unwrap() {
                let path = visit.path().to_owned();
                nodes.push((
                    path,
                    visit
                        .readable()
                        .ok()
                        .map(|it| (it.stat, it.data, it.acl, it.children)),
                ));
            }
            assert_eq!(proxy.take_opcodes().contains(&READ_NODES), !is_legacy);
            walks.push(nodes);
        }
        assert!(walks[0].len() > 2200 && walks[0] == walks[1]);
    }
    let paths = ["/wide/0014/child", "/missing", "/wide/0007/child"].map(String::from);
    let found = read_nodes(&owner, paths, ReadFields::CONTENT)
        .await
        .unwrap();
    let found = found
        .into_iter()
        .map(|visit| visit?.readable().unwrap().mode);
    assert_eq!(
        Vec::from_iter(found),
        [Some(modes[2]), None, Some(modes[1])]
    );
}

#[tokio::test]
async fn skipped_children_leave_the_batch_in_flight() {
    let server = Server::start().await;
    let client = server.client().await;
    populate(&client, "/d", 0, 1).await;
    let mut expected = vec!["/d".to_owned()];
    for number in 0..12 {
        let parent = format!("/d/{number:02}");
        let names = populate(&client, &parent, 100 * (number % 5), 3).await;
        expected.push(parent.clone());
        expected.extend(
            names
                .iter()
                .filter(|_| number % 2 == 0)
                .map(|name| format!("{parent}/{name}")),
        );
    }
    let (mut walker, mut found) = (Walker::new(&client, "/d"), Vec::new());
    while let Some(visit) = walker.next().await.unwrap() {
        found.push(visit.path().to_owned());
        if visit.path().ends_with(['1', '3', '5', '7', '9']) {
            walker.skip_children();
        }
    }
    assert!(found == expected && walker.unvisited() == 0);
}
