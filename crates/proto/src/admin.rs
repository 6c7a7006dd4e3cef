//! An administrator's secret, and the extensions of the client port that carry it.

use std::fmt;
use std::str::FromStr;

use crate::Writer;

/// Precedes the secret at the end of a handshake. Other servers ignore both.
const HANDSHAKE_TAG: [u8; 4] = *b"zad1";

/// The session timeout in the handshake response that rejects a secret. It is the code of `AuthFailed`.
pub const REJECTED_TIMEOUT: i32 = -115;

/// The user name that marks the password of an HTTP request as an administrator's secret.
pub const HTTP_USER: &str = "zooid.admin";

/// Starts a control request. Other servers answer it as an ordinary `srvr`.
pub const CONTROL_WORD: &[u8] = b"srvr\x01";

/// The server's answer to [`CONTROL_WORD`]. The client then sends the line `SECRET OPERATION JSON`,
/// and receives the line `STATUS JSON`. The status is `ok`, `refused`, `denied` or `unsupported`.
pub const CONTROL_GREETING: &[u8] = b"zooid control 1\n";

/// The random secret of an administrator. `Debug` does not show it.
#[derive(Clone)]
pub struct AdminSecret([u8; 16]);

impl AdminSecret {
    /// The length of [`AdminSecret::reveal`].
    pub const TEXT_BYTES: usize = 32;

    /// Wraps bytes from a secure random number generator.
    pub fn new(random: [u8; 16]) -> AdminSecret {
        AdminSecret(random)
    }

    /// Returns the secret in hexadecimal, as files and HTTP headers contain it.
    pub fn reveal(&self) -> String {
        format!("{:032x}", u128::from_be_bytes(self.0))
    }

    /// Appends the secret to a connect request that has its read-only flag.
    pub fn append_to_handshake(&self, to: &mut Writer<'_>) {
        to.i32(i32::from_be_bytes(HANDSHAKE_TAG));
        to.buf(Some(&self.0));
    }

    /// Reads the bytes that follow a connect request.
    pub fn from_handshake(rest: &[u8]) -> Option<AdminSecret> {
        let buffer = rest.strip_prefix(&HANDSHAKE_TAG)?;
        Some(AdminSecret(buffer.get(4..)?.try_into().ok()?))
    }
}

impl FromStr for AdminSecret {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<AdminSecret, &'static str> {
        match u128::from_str_radix(text, 16) {
            Ok(number) if text.len() == AdminSecret::TEXT_BYTES && !text.starts_with('+') => {
                Ok(AdminSecret(number.to_be_bytes()))
            }
            _ => Err("expected an administrator's secret of 32 hexadecimal digits"),
        }
    }
}

impl fmt::Debug for AdminSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AdminSecret(***)")
    }
}

/// Whether an administrator can have this name.
pub fn is_valid_name(name: &str) -> bool {
    name.len() <= 64
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-_.@".contains(c))
}

/// The `detail` with which the data API refuses a blocked caller.
pub const BLOCKED: &str = "an administrator has blocked this address or user (zooid limit list)";
