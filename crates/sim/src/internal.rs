//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

pub use crate::ensemble::exemptions::{ExemptionCount, count_exemptions};
pub use crate::ensemble::world::script::{Kind, MemberIndex, ScriptedEnsemble};
pub use crate::ensemble::world::script_clients::{ClientId, Hello, NEW, Reply};
