//! Tests queries and responses without a socket.

use std::net::IpAddr;

use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{DNSClass, Name, RData, RecordType};
use zooid_dns::{
    Host, Instance, MAX_UDP_BYTES, QueryContext, QueryTransport, Services, Strategy, Zone, domain,
};

const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));

fn zone() -> Zone {
    Zone {
        origin: domain("svc.example.org").unwrap(),
        ttl: 5,
        strategy: Strategy::RoundRobin,
        name_servers: Vec::new(),
        addresses: vec!["127.0.0.1".parse().unwrap()],
    }
}

fn at(host: &str, port: u16) -> Option<Instance> {
    let mut instance = Instance::new(Host::parse(host, None).unwrap());
    instance.port = Some(port);
    instance.text = vec![format!("port={port}")];
    Some(instance)
}

fn services() -> Services {
    let mut services = Services::default();
    for (service, id, host, port) in [
        ("web", "a", "10.0.0.1", 80),
        ("web", "b:81", "10.0.0.1", 81),
        ("web", "c", "10.0.0.2", 80),
        ("web", "d", "fd00::1", 80),
        ("web", "e", "host.example.org", 80),
        ("Mail.Out", "one", "mx.example.org", 25),
    ] {
        assert!(services.set(service, id, at(host, port)));
    }
    services
}

fn question(name: &str, kind: RecordType) -> Message {
    let mut message = Message::new(4711, MessageType::Query, OpCode::Query);
    message.metadata.recursion_desired = true;
    let mut name = Name::from_ascii(name).unwrap();
    name.set_fqdn(true);
    message.add_query(Query::query(name, kind));
    message
}

fn send(
    services: Option<&Services>,
    carrier: QueryTransport,
    message: &Message,
) -> Option<(Message, usize)> {
    let asked = QueryContext {
        carrier,
        client: CLIENT,
        chance: 1,
    };
    let mut answer = vec![1, 2, 3];
    let question = message.to_vec().unwrap();
    let is_answered = zone().answer(services, &asked, &question, &mut answer);
    is_answered.then(|| (Message::from_vec(&answer).unwrap(), answer.len()))
}

/// Returns the response code and the data of the answer records, in order.
fn ask(services: &Services, name: &str, kind: RecordType) -> (ResponseCode, Vec<String>) {
    let message = question(name, kind);
    let (answer, _) = send(Some(services), QueryTransport::Udp, &message).unwrap();
    assert_eq!(answer.metadata.id, 4711);
    assert!(answer.metadata.recursion_desired && !answer.metadata.recursion_available);
    assert_eq!(answer.queries, message.queries);
    let code = answer.metadata.response_code;
    let is_empty = answer.answers.is_empty();
    if [ResponseCode::NoError, ResponseCode::NXDomain].contains(&code) {
        assert!(answer.metadata.authoritative);
        // The SOA record sets the TTL of a negative response (RFC 2308).
        let soa = answer.authorities.iter().map(|one| one.record_type());
        assert_eq!(
            soa.collect::<Vec<_>>(),
            vec![RecordType::SOA; usize::from(is_empty)]
        );
    }
    let mut data = Vec::new();
    for record in &answer.answers {
        assert!(record.name.eq_case(&message.queries[0].name));
        assert_eq!(record.ttl, 5);
        data.push(record.data.to_string());
    }
    (code, data)
}

fn found(services: &Services, name: &str, kind: RecordType) -> Vec<String> {
    let (code, mut data) = ask(services, name, kind);
    assert_eq!(code, ResponseCode::NoError, "{name} {kind}");
    data.sort();
    data
}

#[test]
fn a_service_has_addresses_ports_and_text() {
    let all = services();
    let web = |kind| found(&all, "web.svc.example.org", kind);
    // Two instances on one host produce one address record.
    assert_eq!(web(RecordType::A), ["10.0.0.1", "10.0.0.2"]);
    assert_eq!(web(RecordType::AAAA), ["fd00::1"]);
    assert_eq!(web(RecordType::MX), [""; 0]);
    assert_eq!(web(RecordType::TXT).len(), 5);
    let ports = [
        "0 1 80 10-0-0-1.web.svc.example.org.",
        "0 1 80 10-0-0-2.web.svc.example.org.",
        "0 1 80 fd00--1.web.svc.example.org.",
        "0 1 80 host.example.org.",
        "0 1 81 10-0-0-1.web.svc.example.org.",
    ];
    assert_eq!(web(RecordType::SRV), ports);
    assert_eq!(
        found(&all, "_web._tcp.svc.example.org", RecordType::SRV),
        ports
    );
    assert_eq!(
        found(&all, "_web._tcp.svc.example.org", RecordType::A),
        [""; 0]
    );
    // ANY is answered by one type.
    assert_eq!(web(RecordType::ANY), ["10.0.0.1", "10.0.0.2"]);
}

#[test]
fn srv_records_lead_to_addresses_which_come_with_them() {
    let all = services();
    let message = question("_web._tcp.svc.example.org", RecordType::SRV);
    let (answer, _) = send(Some(&all), QueryTransport::Udp, &message).unwrap();
    assert_eq!(answer.additionals.len(), 3);
    for record in answer.additionals {
        let name = record.name.to_ascii();
        assert_eq!(
            found(&all, &name, record.record_type()),
            [record.data.to_string()]
        );
    }
}

#[test]
fn an_instance_is_found_by_its_id() {
    let all = services();
    for (id, address) in [
        ("a", "10.0.0.1"),
        ("c", "10.0.0.2"),
        ("B-81", "10.0.0.1"),
        ("b:81", "10.0.0.1"),
    ] {
        let name = format!("{id}.Web.svc.EXAMPLE.org");
        let mut message = question("x", RecordType::A);
        message.queries[0].name = Name::from_labels(name.split('.').map(str::as_bytes)).unwrap();
        let (answer, _) = send(Some(&all), QueryTransport::Udp, &message).unwrap();
        let data: Vec<String> = answer
            .answers
            .iter()
            .map(|one| one.data.to_string())
            .collect();
        assert_eq!(data, [address], "{id}");
    }
}

#[test]
fn an_instance_without_an_address_is_an_alias() {
    let all = services();
    for name in [
        "mail-out.svc.example.org",
        "one.mail-out.svc.example.org",
        "e.web.svc.example.org",
    ] {
        for kind in [RecordType::A, RecordType::TXT, RecordType::CNAME] {
            let message = question(name, kind);
            let (answer, _) = send(Some(&all), QueryTransport::Udp, &message).unwrap();
            let [record] = &answer.answers[..] else {
                panic!("{name} {kind}: {answer:?}");
            };
            assert!(matches!(record.data, RData::CNAME(_)), "{name} {kind}");
        }
    }
    let ports = found(&all, "_mail-out._tcp.svc.example.org", RecordType::SRV);
    assert_eq!(ports, ["0 1 25 mx.example.org."]);
}

#[test]
fn the_zone_names_its_server() {
    let all = services();
    assert_eq!(
        found(&all, "svc.example.org", RecordType::NS),
        ["ns.svc.example.org."]
    );
    assert_eq!(
        found(&all, "ns.svc.example.org", RecordType::A),
        ["127.0.0.1"]
    );
    assert_eq!(found(&all, "ns.svc.example.org", RecordType::AAAA), [""; 0]);
    let soa = found(&all, "svc.example.org", RecordType::SOA);
    assert!(
        soa[0].starts_with("ns.svc.example.org. hostmaster.svc.example.org. 6 "),
        "{soa:?}"
    );
    assert_eq!(found(&all, "svc.example.org", RecordType::A), [""; 0]);
}

#[test]
fn the_server_of_the_zone_exists_also_without_a_known_address() {
    let mut zone = zone();
    zone.addresses.clear();
    let asked = QueryContext {
        carrier: QueryTransport::Udp,
        client: CLIENT,
        chance: 0,
    };
    let question = question("ns.svc.example.org", RecordType::A);
    let mut answer = Vec::new();
    assert!(zone.answer(
        Some(&services()),
        &asked,
        &question.to_vec().unwrap(),
        &mut answer
    ));
    let answer = Message::from_vec(&answer).unwrap();
    assert_eq!(answer.metadata.response_code, ResponseCode::NoError);
    assert!(answer.answers.is_empty());
}

#[test]
fn what_is_not_there_does_not_exist() {
    let mut all = services();
    for name in [
        "none",
        "*",
        "*.web",
        "*._tcp",
        "x.web",
        "a.b.web",
        "web._tcp",
        "_none._tcp",
        "_web._udp",
        "web.web.web",
    ] {
        let name = format!("{name}.svc.example.org");
        assert_eq!(
            ask(&all, &name, RecordType::A),
            (ResponseCode::NXDomain, vec![]),
            "{name}"
        );
    }
    // The name exists because it has subdomains.
    assert_eq!(found(&all, "_tcp.svc.example.org", RecordType::A), [""; 0]);
    for id in ["a", "b:81", "c", "d", "e"] {
        assert_eq!(
            ask(&all, "web.svc.example.org", RecordType::TXT).0,
            ResponseCode::NoError
        );
        all.set("web", id, None);
    }
    assert_eq!(
        ask(&all, "web.svc.example.org", RecordType::TXT).0,
        ResponseCode::NXDomain
    );
}

#[test]
fn instances_take_turns_though_programs_ask_for_both_kinds_of_addresses() {
    let mut all = Services::default();
    for last in 1..=2 {
        all.set(
            "db",
            &format!("v4-{last}"),
            at(&format!("10.0.0.{last}"), 1),
        );
        all.set("db", &format!("v6-{last}"), at(&format!("fd00::{last}"), 1));
    }
    let first = |kind| ask(&all, "db.svc.example.org", kind).1.remove(0);
    let turns: Vec<_> = (0..3)
        .map(|_| (first(RecordType::A), first(RecordType::AAAA)))
        .collect();
    assert_eq!(turns[0], turns[2]);
    assert_ne!(turns[0].0, turns[1].0);
    assert_ne!(turns[0].1, turns[1].1);
}

#[test]
fn only_questions_about_this_zone_are_answered() {
    let all = services();
    let code = |message: &Message| {
        let (answer, _) = send(Some(&all), QueryTransport::Tcp, message).unwrap();
        assert!(answer.answers.is_empty());
        answer.metadata.response_code
    };
    for name in ["example.org", "web.example.org", "xsvc.example.org", "."] {
        assert_eq!(
            code(&question(name, RecordType::A)),
            ResponseCode::Refused,
            "{name}"
        );
    }
    for kind in [RecordType::AXFR, RecordType::IXFR] {
        assert_eq!(
            code(&question("svc.example.org", kind)),
            ResponseCode::Refused
        );
    }
    let mut chaos = question("web.svc.example.org", RecordType::TXT);
    chaos.queries[0].query_class = DNSClass::CH;
    assert_eq!(code(&chaos), ResponseCode::Refused);
    let mut update = question("web.svc.example.org", RecordType::A);
    update.metadata.op_code = OpCode::Update;
    assert_eq!(code(&update), ResponseCode::NotImp);
    let mut two = question("web.svc.example.org", RecordType::A);
    two.add_query(two.queries[0].clone());
    assert_eq!(code(&two), ResponseCode::FormErr);
    let mut later = question("web.svc.example.org", RecordType::A);
    let mut edns = Edns::new();
    edns.set_version(1);
    later.set_edns(edns);
    let (answer, _) = send(Some(&all), QueryTransport::Udp, &later).unwrap();
    assert_eq!(u16::from(answer.metadata.response_code), 16, "BADVERS");
}

#[test]
fn broken_questions_are_refused_and_answers_ignored() {
    let zone = zone();
    let all = services();
    let asked = QueryContext {
        carrier: QueryTransport::Udp,
        client: CLIENT,
        chance: 0,
    };
    let bytes = question("web.svc.example.org", RecordType::A)
        .to_vec()
        .unwrap();
    let mut answer = Vec::new();
    for length in 0..bytes.len() {
        let is_answered = zone.answer(Some(&all), &asked, &bytes[..length], &mut answer);
        assert_eq!(is_answered, length >= 12, "{length}");
        if is_answered {
            let answer = Message::from_vec(&answer).unwrap();
            assert_eq!(
                (answer.metadata.id, answer.metadata.response_code),
                (4711, ResponseCode::FormErr)
            );
        }
    }
    let mut other = question("web.svc.example.org", RecordType::A);
    other.metadata.message_type = MessageType::Response;
    assert!(send(Some(&all), QueryTransport::Udp, &other).is_none());
}

#[test]
fn without_services_the_server_fails_and_other_zones_stay_refused() {
    let code = |name| {
        let (answer, _) = send(None, QueryTransport::Udp, &question(name, RecordType::A)).unwrap();
        answer.metadata.response_code
    };
    assert_eq!(code("web.svc.example.org"), ResponseCode::ServFail);
    assert_eq!(code("example.org"), ResponseCode::Refused);
}

#[test]
fn what_has_no_room_in_a_packet_comes_over_tcp() {
    let mut all = Services::default();
    for last in 0..2000 {
        all.set(
            "big",
            &last.to_string(),
            at(&format!("10.0.{}.{}", last / 250, last % 250), 80),
        );
    }
    let mut message = question("big.svc.example.org", RecordType::A);
    let (answer, size) = send(Some(&all), QueryTransport::Udp, &message).unwrap();
    assert!(answer.metadata.truncation && size <= 512, "{size}");
    assert!(answer.answers.len() > 20);
    let mut edns = Edns::new();
    edns.set_max_payload(4096);
    edns.set_dnssec_ok(true);
    message.set_edns(edns);
    let (answer, size) = send(Some(&all), QueryTransport::Udp, &message).unwrap();
    assert!(
        answer.metadata.truncation && size <= MAX_UDP_BYTES.into() && size > 1200,
        "{size}"
    );
    assert!(answer.edns.unwrap().flags().dnssec_ok);
    for kind in [RecordType::A, RecordType::SRV, RecordType::TXT] {
        message.queries[0].query_type = kind;
        let (answer, _) = send(Some(&all), QueryTransport::Tcp, &message).unwrap();
        assert!(!answer.metadata.truncation);
        assert_eq!(answer.answers.len(), 500, "{kind}");
    }
    let (answer, size) = send(Some(&all), QueryTransport::UdpTooOften, &message).unwrap();
    assert!(answer.metadata.truncation && answer.answers.is_empty());
    assert!(size <= message.to_vec().unwrap().len());
}

#[test]
fn additional_records_that_do_not_fit_do_not_truncate_an_answer() {
    let mut all = Services::default();
    for last in 1..=8 {
        all.set("web", &last.to_string(), at(&format!("10.0.0.{last}"), 80));
    }
    let message = question("_web._tcp.svc.example.org", RecordType::SRV);
    let (answer, size) = send(Some(&all), QueryTransport::Udp, &message).unwrap();
    assert!(!answer.metadata.truncation, "{size}");
    assert_eq!((answer.answers.len(), answer.additionals.len()), (8, 0));
}

#[test]
fn changed_bytes_do_no_harm() {
    let (zone, all) = (zone(), services());
    let mut state = 7_u64;
    let mut random = |below: usize| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (state >> 33) as usize % below
    };
    let mut answer = Vec::new();
    for _ in 0..20_000 {
        let name = ["web", "_web._tcp", "b:81.web", "mail-out", "none"][random(5)];
        let kind = [RecordType::A, RecordType::SRV, RecordType::ANY][random(3)];
        let mut message = question("x", kind);
        let labels = name.split('.').chain(["svc", "example", "org"]);
        message.queries[0].name = Name::from_labels(labels.map(str::as_bytes)).unwrap();
        message.set_edns(Edns::new());
        let mut bytes = message.to_vec().unwrap();
        for _ in 0..=random(4) {
            let at = random(bytes.len());
            match random(3) {
                0 => bytes[at] = random(256) as u8,
                1 => bytes.insert(at, [0, 0xc0, 12, 63, 0xff][random(5)]),
                _ => bytes.truncate(at.max(1)),
            }
        }
        for carrier in [
            QueryTransport::Udp,
            QueryTransport::UdpTooOften,
            QueryTransport::Tcp,
        ] {
            let asked = QueryContext {
                carrier,
                client: CLIENT,
                chance: 1,
            };
            if zone.answer(Some(&all), &asked, &bytes, &mut answer) {
                assert_eq!(answer[..2], bytes[..2]);
                assert!(answer.len() <= MAX_UDP_BYTES.into(), "{bytes:?}");
                assert!(Message::from_vec(&answer).is_ok(), "{bytes:?}");
            } else {
                assert!(answer.is_empty());
            }
        }
    }
}
