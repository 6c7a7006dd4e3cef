//! The replicated policy across elections and repairs. The members have no files that include it.
//!
//! - P1: a member that serves a tree enforces that tree's policy.
//! - P4: data that is committed after a revocation never reaches the revoked client.

use crate::ensemble::{ClientId, Hello, Kind, NEW, World, create};
use zooid_config::{ActiveValues, ConfigSources, MemberConfig, Policy, PolicyEntry};
use zooid_node::{read_policy, replace_policy};
use zooid_proto::client::{
    AddWatchRequest, DeleteRequest, GetDataRequest, MultiOp, SetDataRequest,
};
use zooid_proto::ops::Request;
use zooid_proto::random::mix;
use zooid_proto::reserved::POLICY;
use zooid_proto::{ErrorCode, Writer};

const REQUIRE: &str = "sessionRequireClientSASLAuth";
const CONFIG: &str = "dataDir=/data\nclientPort=2181\ntickTime=1000\nreadonlymode.enabled=true\n\
                      authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n";

fn member_config(at: usize) -> MemberConfig {
    let sources = ConfigSources {
        text: Some(CONFIG.into()),
        ..ConfigSources::default()
    };
    let (mut loaded, values) = ActiveValues::load(sources).unwrap();
    loaded.config.settings.server_id = at as u8 + 1;
    MemberConfig::new(loaded.config, values)
}

fn configure(world: &World, at: usize) {
    world
        .shared(at)
        .policy
        .configure(world.shared(at), member_config(at));
}

fn world(kind: Kind) -> World {
    let world = World::build(
        &member_config(0).config.settings,
        &["participant"; 3],
        &[kind; 3],
        false,
    );
    (0..3).for_each(|at| configure(&world, at));
    world
}

fn login(scheme: &'static str, name: &'static str) -> Hello {
    Hello {
        proved: Some((scheme, name)),
        ..NEW
    }
}

/// Connects with the identities of a server that commits a policy.
fn writer(world: &mut World, at: usize) -> ClientId {
    let (client, _) = world.client(at, login("super", "policy"));
    let handles = world.shared(at).handles.read();
    let handle = &handles[handles.keys().max().unwrap()];
    handle.add_identities(zooid_node::auth::administrator_ids(&Default::default()));
    drop(handles);
    // The connection reads its identities again.
    let auth = [&[0, 0, 0, 0, 0, 0, 0, 2][..], b"ip", &[0; 4]].concat();
    world.call(client, &(100, auth));
    client
}

fn stored(world: &World, at: usize) -> Policy {
    read_policy(&world.shared(at).tree.read()).unwrap()
}

fn requires_login(world: &World, at: usize) -> bool {
    stored(world, at)
        .settings
        .get(REQUIRE)
        .is_some_and(|it| it.value.is_some())
}

/// The request that sets `key`, and removes the user `former` again.
fn change(world: &World, at: usize, key: &str, value: Option<&str>) -> Request<'static> {
    let mut policy = stored(world, at);
    policy.version += 1;
    let entry = |value: Option<&str>| PolicyEntry {
        version: policy.version,
        value: value.map(str::to_owned),
        ..PolicyEntry::default()
    };
    policy.settings.insert(key.to_owned(), entry(value));
    policy.users.insert("former".to_owned(), entry(None));
    Request::Multi(replace_policy(&world.shared(at).tree.read(), &policy))
}

fn read(path: &str) -> Request<'_> {
    Request::GetData(GetDataRequest {
        path: Some(path.into()),
        watch: false,
    })
}

/// Whether a new client can read, or `None` if it gets no answer.
fn admits(world: &mut World, at: usize, hello: Hello) -> Option<bool> {
    let client = world.begin_handshake(
        at,
        Hello {
            read_only: true,
            ..hello
        },
    );
    let reply = world
        .handshake(client)
        .and_then(|_| world.ask(client, &[read("/")]).pop());
    world.close_socket(client);
    Some(reply?.1 == ErrorCode::Ok)
}

#[test]
fn members_enforce_their_tree_and_revoked_clients_see_nothing_later() {
    let (mut verdicts, mut revocations) = ([0; 2], 0);
    for seed in 1..=24u64 {
        println!("seed {seed}");
        let mut state = seed << 32;
        let mut below = |bound: u64| {
            state += 1;
            (mix(state) % bound) as usize
        };
        let mut world = world([Kind::Fast, Kind::Plain][below(2)]);
        for round in 0..6 {
            let (at, victim) = (below(3), below(3));
            let (operator, was_open) = (writer(&mut world, at), !requires_login(&world, at));
            let watch = [Request::AddWatch(AddWatchRequest {
                path: Some("/".into()),
                mode: 1,
            })];
            let revoked = Vec::from_iter((0..3).map(|at| {
                let hello = if was_open && below(2) == 0 {
                    NEW
                } else {
                    login("sasl", "former")
                };
                let (client, _) = world.client(at, hello);
                assert_eq!(world.ask(client, &watch)[0].1, ErrorCode::Ok);
                client
            }));
            let (secret, version) = (format!("/secret-{round}"), stored(&world, at).version);
            let requests = [
                change(&world, at, REQUIRE, was_open.then_some("true")),
                create(&secret, 0),
            ];
            world.stop_after(below(12));
            world.ask(operator, &requests);
            world.fail(victim, below(2) == 0);
            world.pass([0, 300, 6000][below(3)]);
            if let fault @ 1.. = below(3) {
                world.restart(victim, fault == 2);
                configure(&world, victim);
            }
            world.heal();
            for pause in [0, 1, 20, 200, 1000, 3000] {
                world.pass(pause);
                for at in 0..3 {
                    if let Some(is_admitted) = admits(&mut world, at, NEW) {
                        assert_eq!(is_admitted, !requires_login(&world, at), "P1 on {at}");
                        verdicts[usize::from(is_admitted)] += 1;
                    }
                }
            }
            world.until_all_serve();
            assert!((0..3).all(|other| stored(&world, other) == stored(&world, at)));
            for client in revoked {
                if stored(&world, at).version > version {
                    let replies = world.ask(client, &[read(&secret)]);
                    assert!(
                        replies.is_empty() && !world.events(client).contains(&secret),
                        "P4"
                    );
                    revocations += 1;
                }
                world.close_socket(client);
            }
        }
    }
    assert!(
        verdicts[0] > 100 && verdicts[1] > 100 && revocations > 100,
        "{verdicts:?} {revocations}"
    );
}

#[test]
fn no_client_changes_or_reads_the_policy() {
    let mut world = world(Kind::Fast);
    let (operator, node) = (writer(&mut world, 0), format!("{POLICY}/1"));
    world.ask(operator, &[change(&world, 0, "maxCnxns", Some("5"))]);
    for hello in [NEW, login("super", ""), login("super", "admin:policy")] {
        let (client, _) = world.client(1, hello);
        let path = || Some(node.as_str().into());
        let writes = [
            Request::Delete(DeleteRequest {
                path: path(),
                version: -1,
            }),
            Request::SetData(SetDataRequest {
                path: path(),
                data: None,
                version: -1,
            }),
            create(&format!("{POLICY}/2"), 0),
        ];
        assert_eq!(
            Vec::from_iter(world.ask(client, &writes).iter().map(|it| it.1)),
            [ErrorCode::NoAuth; 3]
        );
        world.ask(client, &[change(&world, 0, "maxCnxns", None)]);
        assert_eq!(stored(&world, 0).version, 1);
        let mut body = Vec::new();
        read(&node).write(&mut Writer::for_network(&mut body));
        let (code, reply) = world.call(client, &(4, body));
        assert_eq!((code, &reply[..4]), (ErrorCode::Ok, &[0; 4][..]));
    }
}

#[test]
fn a_member_that_cannot_establish_the_policy_admits_only_administrators() {
    let mut world = world(Kind::Fast);
    let operator = writer(&mut world, 2);
    let admitted = |world: &mut World, at| {
        [NEW, login("sasl", "app"), login("super", "admin:ann")]
            .map(|it| admits(world, at, it) == Some(true))
    };
    world.stall_disks();
    // No scheme is named, so no configuration can take this.
    world.ask(
        operator,
        &[change(&world, 2, "enforce.auth.enabled", Some("true"))],
    );
    let connecting = world.begin_handshake(0, NEW);
    world.resume_disks();
    assert!(world.is_closed(connecting));
    assert_eq!(admitted(&mut world, 0), [false, false, true]);
    world.ask(operator, &[change(&world, 2, REQUIRE, Some("true"))]);
    assert_eq!(admitted(&mut world, 0), [false, true, true]);

    let Request::Multi(mut without_child) = change(&world, 2, REQUIRE, None) else {
        unreachable!()
    };
    assert!(matches!(without_child.ops.pop(), Some(MultiOp::Create(_))));
    world.ask(operator, &[Request::Multi(without_child)]);
    world.restart(0, false);
    configure(&world, 0);
    world.until_all_serve();
    assert_eq!(admitted(&mut world, 0), [false, false, true]);
    assert_eq!(
        admitted(&mut world, 1),
        [false, true, true],
        "keeps its last policy"
    );
}

#[test]
fn a_conflict_that_does_not_concern_access_closes_no_member() {
    let mut world = world(Kind::Fast);
    let operator = writer(&mut world, 2);
    // This exceeds the maximum of 20 ticks.
    for (key, value) in [
        ("minSessionTimeout", "30000"),
        ("maxClientCnxns", "7"),
        (REQUIRE, "true"),
    ] {
        world.ask(operator, &[change(&world, 2, key, Some(value))]);
        assert_eq!(
            admits(&mut world, 0, login("sasl", "app")),
            Some(true),
            "{key}"
        );
    }
    assert_eq!(admits(&mut world, 0, NEW), Some(false));
    let state = &world.shared(0).policy;
    assert!(state.conflict().unwrap().contains("SessionTimeout"));
    assert_eq!(state.snapshot().1.unwrap().config.max_client_cnxns, 7);
}
