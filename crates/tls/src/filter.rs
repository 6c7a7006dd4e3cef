//! Drives one rustls connection as a byte filter.
//!
//! This module uses the unbuffered rustls API, so an idle connection holds no buffer and records
//! are decrypted in place.

use std::cell::Cell;
use std::sync::Arc;

use rustls::client::UnbufferedClientConnection;
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{
    ConnectionState, EncodeError, EncodeTlsData, EncryptError, UnbufferedStatus,
};
use rustls::{CommonState, Error};
use zooid_proto::filter::{Filter, FilterError};
use zooid_proto::records::Id;

use crate::certificate::{CertificateInfo, Role};
use crate::failure_message::LocalEndpoint;
use crate::key_material::KeyMaterial;
use crate::subject::subject;
use crate::trust::PeerVerifier;

/// The record types of a handshake and an alert. A TLS stream can start only with one of these.
const HANDSHAKE: u8 = 0x16;
const ALERT: u8 = 0x15;

/// The maximum plaintext size of a record in bytes.
const MAX_RECORD_BYTES: usize = 16 << 10;

/// The maximum overhead of a record in bytes: header, nonce, content type and tag.
const RECORD_OVERHEAD_BYTES: usize = 64;

/// The maximum size of buffered incomplete input: the largest handshake message that rustls
/// accepts, plus one record.
const UNFINISHED: usize = (64 << 10) + (17 << 10);

/// The maximum capacity of a scratch buffer that is retained for reuse.
const MAX_IDLE_BUFFER_BYTES: usize = 64 << 10;

/// The error that ends a TLS 1.2 connection with AES-GCM after 2^24 records.
const EXHAUSTED: &str = "the TLS 1.2 key has reached its record limit: reconnect for a new key, or \
                         use TLS 1.3, which updates keys automatically";

thread_local! {
    /// The scratch buffer in which received bytes are decrypted.
    static WORK: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Abstracts over rustls client and server connections, which share methods but no trait.
pub(crate) trait RustlsConnection: Send {
    type Data;
    const IS_CLIENT: bool;
    fn process<'a>(&'a mut self, input: &'a mut [u8]) -> UnbufferedStatus<'a, 'a, Self::Data>;
    fn state(&self) -> &CommonState;
}

impl RustlsConnection for UnbufferedServerConnection {
    type Data = rustls::server::ServerConnectionData;
    const IS_CLIENT: bool = false;
    fn process<'a>(&'a mut self, input: &'a mut [u8]) -> UnbufferedStatus<'a, 'a, Self::Data> {
        self.process_tls_records(input)
    }
    fn state(&self) -> &CommonState {
        self
    }
}

impl RustlsConnection for UnbufferedClientConnection {
    type Data = rustls::client::ClientConnectionData;
    const IS_CLIENT: bool = true;
    fn process<'a>(&'a mut self, input: &'a mut [u8]) -> UnbufferedStatus<'a, 'a, Self::Data> {
        self.process_tls_records(input)
    }
    fn state(&self) -> &CommonState {
        self
    }
}

/// One end of a TLS connection.
pub(crate) struct TlsFilter<E> {
    engine: E,
    verifier: Arc<PeerVerifier>,
    material: Arc<KeyMaterial>,
    /// Received bytes that do not yet form a complete record or message.
    rest: Vec<u8>,
    /// Handshake messages and alerts that are waiting to be sent.
    ready: Vec<u8>,
    has_received: bool,
    is_closed: bool,
    has_sent_close: bool,
    failure: Option<FilterError>,
}

impl<E: RustlsConnection> TlsFilter<E> {
    /// Creates a connection. For a client, this also queues the `ClientHello`.
    pub(crate) fn new(
        engine: E,
        verifier: Arc<PeerVerifier>,
        material: Arc<KeyMaterial>,
    ) -> TlsFilter<E> {
        let mut link = TlsFilter {
            engine,
            verifier,
            material,
            rest: Vec::new(),
            ready: Vec::new(),
            has_received: false,
            is_closed: false,
            has_sent_close: false,
            failure: None,
        };
        if let Err(error) = link.process(&mut [], &mut |_| {}) {
            link.fail(&error);
        }
        link
    }

    pub(crate) fn state(&self) -> &CommonState {
        self.engine.state()
    }

    /// Processes the complete records in `input` and returns the number of bytes consumed.
    fn process(&mut self, input: &mut [u8], plain: &mut dyn FnMut(&[u8])) -> Result<usize, Error> {
        let mut used = 0;
        loop {
            let status = self.engine.process(&mut input[used..]);
            let mut discard = status.discard;
            let mut is_done = false;
            match status.state? {
                ConnectionState::ReadTraffic(mut traffic) => {
                    while let Some(record) = traffic.next_record() {
                        let record = record?;
                        discard += record.discard;
                        plain(record.payload);
                    }
                }
                ConnectionState::EncodeTlsData(data) => encode(data, &mut self.ready),
                ConnectionState::TransmitTlsData(data) => data.done(),
                ConnectionState::PeerClosed => self.is_closed = true,
                // No further progress is possible with this input.
                _ => is_done = true,
            }
            used += discard;
            if is_done {
                return Ok(used);
            }
        }
    }

    /// Records the failure and queues the alert for the peer.
    fn fail(&mut self, error: &Error) -> FilterError {
        // Pass no input: the connection has failed, and only pending alerts are drained.
        while self.engine.state().wants_write() {
            match self.engine.process(&mut []).state {
                Ok(ConnectionState::EncodeTlsData(data)) => encode(data, &mut self.ready),
                _ => break,
            }
        }
        let refusal = self.verifier.refusal.get().cloned();
        let local = self.local_endpoint();
        let mut failure = FilterError::new(refusal.unwrap_or_else(|| local.failed(error)));
        failure.needs_certificate =
            matches!(error, Error::AlertReceived(alert) if local.needs_certificate(*alert));
        self.end_with(failure)
    }

    fn end(&mut self, why: String) -> FilterError {
        self.end_with(FilterError::new(why))
    }

    fn end_with(&mut self, failure: FilterError) -> FilterError {
        self.rest = Vec::new();
        self.failure.insert(failure).clone()
    }

    fn local_endpoint(&self) -> LocalEndpoint<'_> {
        let role = if E::IS_CLIENT {
            Role::Client
        } else {
            Role::Server
        };
        let leaf = self.material.leaf(role);
        LocalEndpoint {
            subject: leaf.map(|leaf| leaf.subject.as_str()),
            names: leaf.map(CertificateInfo::names).unwrap_or_default(),
            versions: self.material.versions(),
            is_client: E::IS_CLIENT,
        }
    }

    /// Encrypts `plain` and appends the records to `wire`.
    fn cipher(&mut self, plain: &[u8], wire: &mut Vec<u8>) -> Result<(), String> {
        loop {
            let status = self.engine.process(&mut self.rest);
            let discard = status.discard;
            let mut is_done = false;
            match status.state.map_err(|error| error.to_string())? {
                ConnectionState::WriteTraffic(mut traffic) => {
                    let start = wire.len();
                    let mut room =
                        plain.len() + (plain.len() / MAX_RECORD_BYTES + 2) * RECORD_OVERHEAD_BYTES;
                    loop {
                        wire.resize(start + room, 0);
                        match traffic.encrypt(plain, &mut wire[start..]) {
                            Ok(length) => {
                                wire.truncate(start + length);
                                break;
                            }
                            Err(EncryptError::InsufficientSize(size)) => room = size.required_size,
                            Err(EncryptError::EncryptExhausted) => {
                                wire.truncate(start);
                                return Err(EXHAUSTED.to_owned());
                            }
                        }
                    }
                    is_done = true;
                }
                ConnectionState::EncodeTlsData(data) => encode(data, wire),
                ConnectionState::TransmitTlsData(data) => data.done(),
                ConnectionState::PeerClosed => self.is_closed = true,
                _ => {
                    return Err(
                        "cannot send data before the TLS handshake completes or after the connection closes".to_owned()
                    );
                }
            }
            self.rest.drain(..discard);
            if is_done {
                return Ok(());
            }
        }
    }
}

fn encode<D>(mut data: EncodeTlsData<'_, D>, to: &mut Vec<u8>) {
    let start = to.len();
    // The first attempt uses an empty buffer, so that rustls reports the required size.
    let mut room = 0;
    loop {
        to.resize(start + room, 0);
        match data.encode(&mut to[start..]) {
            Ok(length) => return to.truncate(start + length),
            Err(EncodeError::InsufficientSize(size)) => room = size.required_size,
            Err(EncodeError::AlreadyEncoded) => return to.truncate(start),
        }
    }
}

impl<E: RustlsConnection> Filter for TlsFilter<E> {
    fn receive(&mut self, wire: &[u8], plain: &mut dyn FnMut(&[u8])) -> Result<(), FilterError> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        let Some(&first) = wire.first() else {
            if self.is_handshaking() {
                let why = self.local_endpoint().left(self.has_received);
                return Err(self.end(why));
            }
            return Ok(());
        };
        if !self.has_received && first != HANDSHAKE && !(E::IS_CLIENT && first == ALERT) {
            // No alert: a peer that speaks plain text cannot read it.
            self.ready = Vec::new();
            let why = self.local_endpoint().plain();
            return Err(self.end(why));
        }
        self.has_received = true;
        if self.is_closed {
            return Ok(());
        }
        // rustls must not send an alert after `close_notify`, and asserts that in debug builds. Any record could
        // cause one.
        if self.has_sent_close {
            return Err(self.end("received data after closing the TLS connection".to_owned()));
        }
        let mut work = if self.rest.is_empty() {
            WORK.take()
        } else {
            std::mem::take(&mut self.rest)
        };
        work.extend_from_slice(wire);
        let used = self.process(&mut work, plain);
        let result = match used {
            Ok(used) if !self.is_closed && work.len() - used > UNFINISHED => {
                Err(self.end("the peer sends a TLS message that is too long".to_owned()))
            }
            Ok(used) if !self.is_closed => {
                self.rest = work[used..].to_vec();
                Ok(())
            }
            Ok(_) => Ok(()),
            Err(error) => Err(self.fail(&error)),
        };
        if work.capacity() <= MAX_IDLE_BUFFER_BYTES {
            work.clear();
            WORK.set(work);
        }
        result
    }

    fn send(&mut self, plain: &[u8], wire: &mut Vec<u8>) -> Result<(), FilterError> {
        wire.append(&mut std::mem::take(&mut self.ready));
        if plain.is_empty() {
            return Ok(());
        }
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        (self.cipher(plain, wire)).map_err(|why| self.end(why))
    }

    fn is_handshaking(&self) -> bool {
        self.engine.state().is_handshaking()
    }

    fn is_closed(&self) -> bool {
        self.is_closed
    }

    fn close(&mut self, wire: &mut Vec<u8>) {
        wire.append(&mut std::mem::take(&mut self.ready));
        if self.failure.is_some() || self.is_handshaking() {
            return;
        }
        let state = self.engine.process(&mut self.rest).state;
        if let Ok(ConnectionState::WriteTraffic(mut traffic)) = state {
            let start = wire.len();
            wire.resize(start + RECORD_OVERHEAD_BYTES, 0);
            let length = traffic.queue_close_notify(&mut wire[start..]).unwrap_or(0);
            wire.truncate(start + length);
            self.has_sent_close = true;
        }
    }

    fn peer_certificates(&self) -> Vec<Vec<u8>> {
        let certificates = self.engine.state().peer_certificates().unwrap_or_default();
        certificates.iter().map(|der| der.to_vec()).collect()
    }

    fn identities(&self) -> Vec<Id<'static>> {
        let certificates = self.engine.state().peer_certificates().unwrap_or_default();
        let subject = certificates.first().and_then(|own| subject(own).ok());
        let identity = subject.map(|subject| Id {
            scheme: Some("x509".into()),
            id: Some(subject.into()),
        });
        identity.into_iter().collect()
    }
}

/// A filter that fails every operation, for a connection that the settings do not permit.
pub(crate) struct FailingFilter(pub(crate) FilterError);

impl Filter for FailingFilter {
    fn receive(&mut self, _: &[u8], _: &mut dyn FnMut(&[u8])) -> Result<(), FilterError> {
        Err(self.0.clone())
    }

    fn send(&mut self, _: &[u8], _: &mut Vec<u8>) -> Result<(), FilterError> {
        Err(self.0.clone())
    }

    fn is_handshaking(&self) -> bool {
        true
    }

    fn is_closed(&self) -> bool {
        false
    }

    fn close(&mut self, _: &mut Vec<u8>) {}
}
