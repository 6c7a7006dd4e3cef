//! Maps source paths to target paths.

use anyhow::bail;
use zooid_proto::path::validate;
pub use zooid_subtree::path::{is_reserved, is_within};

/// The replicated subtrees, each with its root in the source and in the target.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PathMap(Vec<(String, String)>);

impl PathMap {
    /// Parses pairs such as `/a=/b`. `/a` alone means `/a=/a`.
    ///
    /// # Errors
    /// A path is invalid or reserved, or two subtrees overlap.
    pub fn new(words: &[String]) -> anyhow::Result<PathMap> {
        let mut pairs: Vec<(String, String)> = Vec::new();
        for word in words {
            let word = word.trim();
            let (from, to) = match word.find("=/") {
                Some(at) => (&word[..at], &word[at + 1..]),
                None => (word, word),
            };
            for path in [from, to] {
                if let Err(why) = validate(path) {
                    bail!("{path:?} is not a path ({why}): use /a=/b, or /a");
                }
                if is_reserved(path) {
                    bail!("{path} is reserved and cannot be replicated");
                }
            }
            for (other, place) in &pairs {
                for (one, two) in [(&**other, from), (&**place, to)] {
                    if is_within(one, two) || is_within(two, one) {
                        bail!("{one} and {two} overlap: a node can be in only one mapping");
                    }
                }
            }
            pairs.push((from.to_owned(), to.to_owned()));
        }
        if pairs.is_empty() {
            bail!("no subtree to replicate: pass one, as in --map /a=/b");
        }
        Ok(PathMap(pairs))
    }

    /// Returns the target path of a source node, if it is replicated.
    pub fn to(&self, path: &str) -> Option<String> {
        if is_reserved(path) {
            return None;
        }
        let found = self.0.iter().find(|(from, _)| is_within(path, from));
        found.map(|(from, to)| moved(path, from, to))
    }

    /// Returns the source path of a target node, if it is replicated.
    pub fn from(&self, path: &str) -> Option<String> {
        if is_reserved(path) {
            return None;
        }
        let found = self.0.iter().find(|(_, to)| is_within(path, to));
        found.map(|(from, to)| moved(path, to, from))
    }

    /// Returns the source root and the target root of each subtree.
    pub fn pairs(&self) -> &[(String, String)] {
        &self.0
    }

    /// Returns the roots of the subtrees in the source.
    pub fn source_roots(&self) -> Vec<String> {
        self.0.iter().map(|(from, _)| from.clone()).collect()
    }

    /// Returns the roots of the subtrees in the target.
    pub fn target_roots(&self) -> Vec<String> {
        self.0.iter().map(|(_, to)| to.clone()).collect()
    }

    /// Returns the words that [`PathMap::new`] parses.
    pub fn words(&self) -> Vec<String> {
        let words = self.0.iter().map(|(from, to)| format!("{from}={to}"));
        words.collect()
    }
}

fn moved(path: &str, from: &str, to: &str) -> String {
    let rest = if from == "/" {
        path
    } else {
        &path[from.len()..]
    };
    match (to, rest) {
        ("/", "") => "/".to_owned(),
        ("/", rest) => rest.to_owned(),
        (to, "" | "/") => to.to_owned(),
        (to, rest) => format!("{to}{rest}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(words: &[&str]) -> anyhow::Result<PathMap> {
        PathMap::new(
            &words
                .iter()
                .map(|&word| word.to_owned())
                .collect::<Vec<_>>(),
        )
    }

    #[test]
    fn paths_follow_their_subtree() {
        let two = map(&["/a=/x/b", " /c "]).expect("it is right");
        let to = |path| two.to(path);
        assert_eq!(to("/a").as_deref(), Some("/x/b"));
        assert_eq!(to("/a/1").as_deref(), Some("/x/b/1"));
        assert_eq!(to("/c/1").as_deref(), Some("/c/1"));
        assert_eq!((to("/ab"), to("/")), (None, None));
        assert_eq!(two.from("/x/b/1").as_deref(), Some("/a/1"));
        assert_eq!(PathMap::new(&two.words()).expect("its own words"), two);
    }

    #[test]
    fn the_root_is_mapped_without_reserved_subtrees() {
        let below = map(&["/=/copy"]).expect("it is right");
        assert_eq!(below.to("/").as_deref(), Some("/copy"));
        assert_eq!(below.to("/a").as_deref(), Some("/copy/a"));
        assert_eq!(below.to("/zooid/links/x"), None);
        assert_eq!(below.to("/zooids").as_deref(), Some("/copy/zooids"));
        let up = map(&["/copy=/"]).expect("it is right");
        assert_eq!(up.to("/copy").as_deref(), Some("/"));
        assert_eq!(up.to("/copy/a").as_deref(), Some("/a"));
        assert_eq!(up.from("/a").as_deref(), Some("/copy/a"));
    }

    #[test]
    fn invalid_mappings_are_named() {
        for (words, why) in [
            (&["a"][..], "\"a\" is not a path"),
            (&["/a=/zooid/x"], "/zooid/x is reserved"),
            (&["/a=/c", "/b=/c/d"], "/c and /c/d overlap"),
            (&["/a", "/a/b=/c"], "/a and /a/b overlap"),
            (&[], "no subtree to replicate"),
        ] {
            let error = map(words).expect_err("it is wrong").to_string();
            assert!(error.contains(why), "{error}");
        }
    }
}
