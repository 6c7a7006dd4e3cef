//! The rules of health reports that mutation tests can disable. They affect only what operators are told.

/// A rule of health reports that a mutation test can disable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReportSafeguard {
    /// A voter that acknowledges nothing is reported as stalled, and not as synchronised.
    StalledVoterReported,
    /// A member reports whose heartbeats it receives.
    ContactsReported,
}

#[cfg(feature = "mutations")]
thread_local! {
    static DISABLED: std::cell::Cell<Option<ReportSafeguard>> = const { std::cell::Cell::new(None) };
}

impl ReportSafeguard {
    /// Disables one rule for all peers on this thread. `None` enables all of them again.
    #[cfg(feature = "mutations")]
    pub fn disable(guard: Option<ReportSafeguard>) {
        DISABLED.set(guard);
    }

    #[inline]
    pub(crate) fn applies(self) -> bool {
        #[cfg(feature = "mutations")]
        return DISABLED.get() != Some(self);
        #[cfg(not(feature = "mutations"))]
        true
    }
}
