//! Tests a watch whose event arrives together with its registration.

use std::io::{Read, Write};
use std::net::TcpListener;

use zooid_client::{Client, EventKind, Options};
use zooid_proto::client::{ConnectResponse, GetDataResponse, ReplyHeader, WatcherEvent, event};
use zooid_proto::records::Stat;
use zooid_proto::{Jute, Writer};

fn frame(parts: &[&dyn Fn(&mut Writer<'_>)]) -> Vec<u8> {
    let mut body = Vec::new();
    parts
        .iter()
        .for_each(|write| write(&mut Writer::for_network(&mut body)));
    let mut frame = (body.len() as u32).to_be_bytes().to_vec();
    frame.extend(body);
    frame
}

fn read_frame(stream: &mut impl Read) -> Vec<u8> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).unwrap();
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame).unwrap();
    frame
}

/// The server sends the reply and the event in one write, so the client reads both together.
#[tokio::test]
async fn an_event_may_come_together_with_the_reply() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        read_frame(&mut stream);
        let response = ConnectResponse {
            timeout_ms: 30_000,
            session_id: 7,
            password: [1; 16],
            read_only: Some(false),
        };
        stream
            .write_all(&frame(&[&|to| response.write(to)]))
            .unwrap();
        let request = read_frame(&mut stream);
        let xid = i32::from_be_bytes(request[..4].try_into().unwrap());
        let header = |xid, zxid| ReplyHeader { xid, zxid, err: 0 };
        let found = GetDataResponse {
            data: None,
            stat: Stat::default(),
        };
        let changed = WatcherEvent {
            kind: event::DATA_CHANGED,
            state: 3,
            path: Some("/a".into()),
        };
        let mut both = frame(&[&|to| header(xid, 1).write(to), &|to| found.write(to)]);
        both.extend(frame(&[&|to| header(-1, 2).write(to), &|to| {
            changed.write(to)
        }]));
        stream.write_all(&both).unwrap();
        // Keep the connection open until the client closes it.
        let _ = stream.read_to_end(&mut Vec::new());
    });
    let client = Client::connect(&address, Options::default()).await.unwrap();
    let (.., watch) = client.get_watch("/a").await.unwrap();
    assert_eq!(
        watch.event().await.unwrap().kind,
        EventKind::NodeDataChanged
    );
}
