//! Implements the state machines that the password mechanisms share.
//!
//! The server sends a challenge, the client proves that it knows the password, and the server then
//! proves the same.

use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use crate::{AcceptorStep, SaslError};

/// The message that the server expects next.
pub(crate) enum ServerExchangeState<Begun> {
    Begin,
    Proof(Begun),
    Nothing,
}

/// The server side of a password mechanism.
pub(crate) trait ServerMechanism {
    /// The state kept between the challenge and the client's proof.
    type Begun;

    fn state(&mut self) -> &mut ServerExchangeState<Self::Begun>;

    /// Processes the client's initial token and returns the challenge.
    fn challenge(&self, first: &[u8]) -> Result<(Self::Begun, Vec<u8>), SaslError>;

    fn verify_response(
        &mut self,
        begun: Self::Begun,
        proof: &[u8],
    ) -> Result<AcceptorStep, SaslError>;
}

/// Advances the server. An error leaves it in the terminal state, so a proof cannot be retried.
pub(crate) fn step_server<S: ServerMechanism>(
    server: &mut S,
    token: &[u8],
) -> Result<AcceptorStep, SaslError> {
    match std::mem::replace(server.state(), ServerExchangeState::Nothing) {
        ServerExchangeState::Begin => {
            let (begun, challenge) = server.challenge(token)?;
            *server.state() = ServerExchangeState::Proof(begun);
            Ok(AcceptorStep::Continue(challenge))
        }
        ServerExchangeState::Proof(begun) => server.verify_response(begun, token),
        ServerExchangeState::Nothing => Err(exchange_finished()),
    }
}

/// The message that the client sends next.
pub(crate) enum ClientExchangeState {
    Begin,
    Proof,
    /// The client has sent its proof and expects these bytes as the server's proof.
    Nothing(Vec<u8>),
    Complete,
    Failed,
}

/// The client side of a password mechanism.
pub(crate) trait ClientMechanism {
    fn state(&mut self) -> &mut ClientExchangeState;

    fn begin(&self) -> Vec<u8>;

    /// Returns the client's response to the challenge, and the proof expected from the server.
    fn respond(&self, challenge: &[u8]) -> Result<(Vec<u8>, Vec<u8>), SaslError>;

    /// Extracts the proof from the server's final token.
    fn server_proof(last: &[u8]) -> Result<Vec<u8>, SaslError>;
}

/// Advances the client. An error leaves it in the `Failed` state.
pub(crate) fn step_client<C: ClientMechanism>(
    client: &mut C,
    token: &[u8],
) -> Result<Option<Vec<u8>>, SaslError> {
    match std::mem::replace(client.state(), ClientExchangeState::Failed) {
        ClientExchangeState::Begin => {
            *client.state() = ClientExchangeState::Proof;
            Ok(Some(client.begin()))
        }
        ClientExchangeState::Proof => {
            let (proof, expected) = client.respond(token)?;
            *client.state() = ClientExchangeState::Nothing(expected);
            Ok(Some(proof))
        }
        ClientExchangeState::Nothing(expected) => {
            if !bool::from(C::server_proof(token)?.ct_eq(&expected)) {
                return Err(SaslError::new(
                    "the server failed to prove that it knows the password: check that this is the intended server",
                ));
            }
            *client.state() = ClientExchangeState::Complete;
            Ok(None)
        }
        ClientExchangeState::Complete | ClientExchangeState::Failed => Err(exchange_finished()),
    }
}

fn exchange_finished() -> SaslError {
    SaslError::new("unexpected SASL token after the exchange ended")
}

/// Identifies a hash in memory, without revealing it. It is never 0.
pub(crate) fn password_id(hash: &[u8]) -> u64 {
    let id: [u8; 32] = Sha256::new_with_prefix(b"password ID")
        .chain_update(hash)
        .finalize()
        .into();
    u64::from_be_bytes(*id.first_chunk().expect("32 bytes")) | 1
}
