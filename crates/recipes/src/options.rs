//! Options common to all recipes: node names, ACL and data.

use std::fmt;
use std::str::FromStr;

use zooid_client::{Acl, CreateMode, acl};

use crate::error::Error;

/// The naming convention for a recipe's nodes. Zooid's locks wait for nodes of either convention, but
/// Curator and kazoo recognise only their own. Unless [`RecipeOptions`] names one, locks and elections
/// use both, and the other recipes use Curator's.
///
/// ```
/// use zooid_recipes::NamingConvention;
/// assert_eq!("kazoo".parse(), Ok(NamingConvention::Kazoo));
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum NamingConvention {
    /// Apache Curator's names.
    #[default]
    Curator,
    /// kazoo's names.
    Kazoo,
    /// Both conventions: each participant creates two nodes. Curator and kazoo clients still do not
    /// see each other.
    Both,
}

impl NamingConvention {
    /// All conventions, in declaration order.
    pub const ALL: [NamingConvention; 3] = [
        NamingConvention::Curator,
        NamingConvention::Kazoo,
        NamingConvention::Both,
    ];

    /// Returns the create mode for parent nodes. kazoo assumes that a parent never disappears, so
    /// its parents cannot be container nodes.
    pub(crate) fn parents(self) -> CreateMode {
        match self {
            NamingConvention::Curator => CreateMode::Container,
            NamingConvention::Kazoo | NamingConvention::Both => CreateMode::Persistent,
        }
    }
}

impl fmt::Display for NamingConvention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            NamingConvention::Curator => "curator",
            NamingConvention::Kazoo => "kazoo",
            NamingConvention::Both => "both",
        })
    }
}

impl FromStr for NamingConvention {
    type Err = Error;

    fn from_str(text: &str) -> Result<NamingConvention, Error> {
        let wanted = text.trim().to_lowercase();
        let known = NamingConvention::ALL
            .into_iter()
            .find(|one| one.to_string() == wanted);
        known.ok_or_else(|| Error::Names { text: text.into() })
    }
}

/// Options for the nodes that a recipe creates.
///
/// ```
/// use zooid_recipes::{NamingConvention, RecipeOptions};
/// let setup = RecipeOptions::default().names(NamingConvention::Kazoo).data("worker 7");
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecipeOptions {
    /// The naming convention, or `None` for the recipe's default.
    pub names: Option<NamingConvention>,
    /// The ACL of the nodes and of any parents created. All participants must be able to read the
    /// nodes, and to create and delete them under the parent.
    pub acl: Vec<Acl<'static>>,
    /// The data of this participant's node, such as its name. Other clients can read it, and kazoo
    /// requires UTF-8.
    pub data: Vec<u8>,
    /// The parent of the bookkeeping nodes of queues, counters and configurations, which Curator
    /// and kazoo must not see. If empty, they are siblings of the recipe's node, named `PATH-marks`
    /// and `PATH-taken`.
    pub aside: String,
}

impl Default for RecipeOptions {
    fn default() -> RecipeOptions {
        RecipeOptions {
            names: None,
            acl: acl::open().to_vec(),
            data: Vec::new(),
            aside: String::new(),
        }
    }
}

impl RecipeOptions {
    /// Sets the naming convention.
    #[must_use]
    pub fn names(mut self, names: NamingConvention) -> RecipeOptions {
        self.names = Some(names);
        self
    }

    /// Sets the ACL.
    #[must_use]
    pub fn acl(mut self, acl: impl Into<Vec<Acl<'static>>>) -> RecipeOptions {
        self.acl = acl.into();
        self
    }

    /// Sets the participant's data.
    #[must_use]
    pub fn data(mut self, data: impl Into<Vec<u8>>) -> RecipeOptions {
        self.data = data.into();
        self
    }

    /// Sets the parent of the bookkeeping nodes, for clients that may not create siblings of the
    /// recipe's node. All consumers of a queue must use the same path.
    #[must_use]
    pub fn aside(mut self, path: impl Into<String>) -> RecipeOptions {
        self.aside = path.into();
        self
    }

    /// Returns the convention of a recipe other than a lock or an election. It also decides the type
    /// of all parent nodes, so that locks per key leave none by default.
    pub(crate) fn convention(&self) -> NamingConvention {
        self.names.unwrap_or_default()
    }

    /// Returns the path of a bookkeeping node for the recipe at `path`, outside the recipe's
    /// subtree.
    pub(crate) fn bookkeeping_path(&self, path: &str, what: &str) -> String {
        let (aside, path) = (self.aside.trim_end_matches('/'), path.trim_end_matches('/'));
        format!("{aside}{path}-{what}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_as_they_are_shown() {
        for names in NamingConvention::ALL {
            assert_eq!(
                names.to_string().parse::<NamingConvention>().unwrap(),
                names
            );
        }
        assert_eq!(
            " Kazoo\n".parse::<NamingConvention>().unwrap(),
            NamingConvention::Kazoo
        );
        let error = "java".parse::<NamingConvention>().unwrap_err();
        assert_eq!(
            error.to_string(),
            "unknown naming convention \"java\": expected curator, kazoo or both"
        );
    }
}
