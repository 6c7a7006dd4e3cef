//! Operations on node paths.

use std::cmp::Ordering;

use zooid_proto::path::parent;
use zooid_proto::reserved::SYSTEM_SUBTREES;

/// Returns the path of the child `name` of `parent`.
pub fn child(parent: &str, name: &str) -> String {
    match parent {
        "/" => ["/", name].concat(),
        parent => [parent, "/", name].concat(),
    }
}

/// Returns `true` if `path` is `root` or one of its descendants.
pub fn is_within(path: &str, root: &str) -> bool {
    relative(path, root).is_some()
}

/// Returns `true` if `path` is within `/zooid` or `/zookeeper`, which no copy changes.
pub fn is_reserved(path: &str) -> bool {
    SYSTEM_SUBTREES.iter().any(|top| is_within(path, top))
}

/// Returns the ancestors of `path`, nearest first and ending with `/`.
pub fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(parent(path), |path| parent(path))
}

/// Returns `path` relative to `root`: empty for `root` itself, otherwise with a leading slash.
pub fn relative<'a>(path: &'a str, root: &str) -> Option<&'a str> {
    match (path, root) {
        ("/", "/") => Some(""),
        (path, "/") => Some(path),
        (path, root) => path
            .strip_prefix(root)
            .filter(|rest| rest.is_empty() || rest.starts_with('/')),
    }
}

/// The inverse of [`relative`].
pub fn absolute(root: &str, relative: &str) -> String {
    match (root, relative) {
        ("/", "") => "/".to_owned(),
        ("/", relative) => relative.to_owned(),
        (root, relative) => [root, relative].concat(),
    }
}

/// Compares paths in the order of a depth-first walk.
pub fn walk_order(a: &str, b: &str) -> Ordering {
    a.split('/').cmp(b.split('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_and_absolute_are_inverses() {
        for (path, root, expected) in [
            ("/a", "/a", Some("")),
            ("/a/b", "/a", Some("/b")),
            ("/ab", "/a", None),
            ("/ab", "/", Some("/ab")),
            ("/", "/", Some("")),
            ("/", "/a", None),
        ] {
            assert_eq!(relative(path, root), expected, "{path} {root}");
            assert!(expected.is_none_or(|rest| absolute(root, rest) == path));
        }
    }

    #[test]
    fn ancestors_are_listed_nearest_first() {
        assert!(ancestors("/a/b/c").eq(["/a/b", "/a", "/"]));
        assert_eq!(ancestors("/").count(), 0);
    }

    #[test]
    fn descendants_sort_before_later_siblings() {
        let mut paths = ["/a-b", "/a/b", "", "/a", "/a b"];
        paths.sort_by(|a, b| walk_order(a, b));
        assert_eq!(paths, ["", "/a", "/a/b", "/a b", "/a-b"]);
    }
}
