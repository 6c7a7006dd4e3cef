//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

pub use crate::prober::{check_exposure, member_named, resample};
pub use crate::transport::observe;

use crate::Prober;

pub fn with_secure_port(prober: Prober, port: u16) -> Prober {
    prober.with_secure_port(port)
}
