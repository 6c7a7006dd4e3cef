//! Sends four-letter words to a client port.

use std::io::{self, ErrorKind};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time;
use zooid_client::{Stream, Tls};
use zooid_health::Observation;
use zooid_proto::address::endpoint;
use zooid_tls::{ClientAuth, Context, Settings};

/// The default limit for connecting, and again for the response.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(8);

/// The remedy when [`speaks_tls`] is true.
pub const USE_TLS: &str = "this port speaks TLS: use --tls-ca FILE or --tls";

/// `cons` has a line for each connection.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

const TLS_DETECTION_TIMEOUT: Duration = Duration::from_secs(2);
const TLS_ALERT: u8 = 0x15;
const TLS_HANDSHAKE: u8 = 0x16;

/// Sends a four-letter word, which may be followed by an argument, and returns the response.
///
/// # Errors
/// A socket or TLS error, or `TimedOut` if connecting or responding takes longer than `timeout`.
pub async fn four_letter_word(
    address: &str,
    word: &str,
    tls: Option<&Tls>,
    timeout: Duration,
) -> io::Result<String> {
    let timed_out = |_| io::Error::new(ErrorKind::TimedOut, "no answer in time");
    let connect = async {
        let socket = TcpStream::connect(endpoint(address)?).await?;
        Stream::new(socket, tls, address).await
    };
    let mut stream = time::timeout(timeout, connect).await.map_err(timed_out)??;
    let mut response = BytesMut::new();
    let exchange = async {
        stream.send(&mut word.as_bytes().to_vec())?;
        while response.len() < MAX_RESPONSE_BYTES {
            match stream.receive(&mut response).await {
                Ok(0) => break,
                Ok(_) => {}
                // Java closes without reading the argument, which resets the connection after the response.
                Err(error) if error.kind() == ErrorKind::ConnectionReset => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    };
    match time::timeout(timeout, exchange).await {
        Ok(result) => result?,
        Err(elapsed) if response.is_empty() => return Err(timed_out(elapsed)),
        Err(_) => {}
    }
    Ok(String::from_utf8_lossy(&response).into_owned())
}

/// Collects the report of the member at a client address.
pub async fn observe(address: &str, tls: Option<&Tls>, timeout: Duration) -> Observation {
    let send = |word| four_letter_word(address, word, tls, timeout);
    let result = Observation::collect(address, send).await;
    result.unwrap_or_else(|error| Observation::failed(address, &error))
}

/// Whether a port answers a TLS handshake. Most TLS ports close a plaintext connection without a response.
pub async fn speaks_tls(address: &str) -> bool {
    let context = Context::load(Settings {
        client_auth: ClientAuth::None,
        ..Settings::default()
    });
    let mut hello = Vec::new();
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let Ok(Ok(())) = context.map(|context| context.connect(host).send(&[], &mut hello)) else {
        return false;
    };
    let first_byte = async {
        let mut stream = TcpStream::connect(endpoint(address)?).await?;
        stream.write_all(&hello).await?;
        stream.read_u8().await
    };
    let first_byte = time::timeout(TLS_DETECTION_TIMEOUT, first_byte).await;
    matches!(first_byte, Ok(Ok(TLS_ALERT | TLS_HANDSHAKE)))
}
