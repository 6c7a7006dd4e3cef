//! Derives a node's lifetime from its stored ephemeral owner (`EphemeralType` in Java).

/// The stored owner of a container node.
pub const CONTAINER_OWNER: i64 = i64::MIN;

/// Maximum time to live (TTL) in milliseconds.
pub const MAX_TTL_MS: i64 = (1 << 40) - 1;

const EXTENDED: i64 = 0xFF << 56;

/// A node's lifetime.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EphemeralType {
    /// A persistent node, which exists until it is deleted.
    Void,
    /// An ephemeral node, which exists until the given session ends.
    Ephemeral(i64),
    /// A container, which is removed after its last child is deleted.
    Container,
    /// A TTL node, which is removed once it has no children and its data has not been set for this
    /// many milliseconds.
    Ttl(i64),
    /// An extended type that no release defines.
    Illegal,
}

impl EphemeralType {
    /// Classifies a stored owner. `extended` is `zookeeper.extendedTypesEnabled`, `emulate353` is
    /// `zookeeper.emulate353TTLNodes`.
    pub fn of(owner: i64, extended: bool, emulate353: bool) -> EphemeralType {
        match owner {
            0 => EphemeralType::Void,
            CONTAINER_OWNER => EphemeralType::Container,
            _ if extended && emulate353 && owner < 0 => EphemeralType::Ttl(owner & MAX_TTL_MS),
            _ if extended && owner & EXTENDED == EXTENDED => {
                if owner >> 40 & 0xFFFF == 0 {
                    EphemeralType::Ttl(owner & MAX_TTL_MS)
                } else {
                    EphemeralType::Illegal
                }
            }
            _ => EphemeralType::Ephemeral(owner),
        }
    }

    /// Returns the owning session as clients see it, or 0 if the node is not ephemeral.
    pub fn session(self) -> i64 {
        match self {
            EphemeralType::Ephemeral(session) => session,
            _ => 0,
        }
    }
}

/// Returns the stored owner of a TTL node. Only the low 40 bits of the TTL are kept.
pub fn ttl_owner(ttl_ms: i64) -> i64 {
    EXTENDED | (ttl_ms & MAX_TTL_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owners_classify_in_the_order_of_java() {
        let ttl = ttl_owner(5_000);
        assert_eq!(ttl as u64, 0xFF00_0000_0000_1388);
        let cases = [
            (0, true, true, EphemeralType::Void),
            (CONTAINER_OWNER, true, true, EphemeralType::Container),
            (CONTAINER_OWNER, false, false, EphemeralType::Container),
            (ttl, true, false, EphemeralType::Ttl(5_000)),
            (ttl, false, false, EphemeralType::Ephemeral(ttl)),
            (ttl, false, true, EphemeralType::Ephemeral(ttl)),
            (ttl | 1 << 40, true, false, EphemeralType::Illegal),
            (ttl | 1 << 40, true, true, EphemeralType::Ttl(5_000)),
            (-7, true, true, EphemeralType::Ttl(MAX_TTL_MS - 6)),
            (i64::MIN + 9, true, true, EphemeralType::Ttl(9)),
            (
                i64::MIN + 9,
                true,
                false,
                EphemeralType::Ephemeral(i64::MIN + 9),
            ),
            (
                0x1000_0000_0001,
                true,
                true,
                EphemeralType::Ephemeral(0x1000_0000_0001),
            ),
        ];
        for (owner, extended, emulate353, class) in cases {
            assert_eq!(
                EphemeralType::of(owner, extended, emulate353),
                class,
                "{owner:#x}"
            );
        }
    }
}
