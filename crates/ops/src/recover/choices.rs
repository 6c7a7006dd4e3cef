//! Defines how a recovery continues.

/// The operator's choices.
#[derive(Debug, Clone, Copy, Default)]
pub struct RecoveryChoices {
    /// Makes the member with the latest data the only one.
    pub is_alone: bool,
    /// A zxid that all later ones must exceed.
    pub above_zxid: Option<i64>,
}
