//! Checks the number and the order of the folders in the large crates.

use std::collections::BTreeSet;

use super::cycles::{Graph, Module, graphs};
use super::text::File;

const RUNTIME: &str = "crates/runtime/src/";

/// The files and directories at the top of a crate's `src`. A newcomer should see its design at a glance.
const MAX_TOP_LEVEL_ENTRIES: usize = 24;

/// The top-level modules of one crate.
struct Layout {
    /// Its source directory.
    root: &'static str,
    /// The lowest comes first. Outside its tests, a module uses only those that precede it.
    order: &'static [&'static str],
    /// The modules that may use all others, and that all others may use.
    unordered: &'static [&'static str],
}

const LAYOUTS: &[Layout] = &[CONFIG_LAYOUT, NODE_LAYOUT, RUNTIME_LAYOUT];

const CONFIG_LAYOUT: Layout = Layout {
    root: "crates/config/src/",
    order: &[
        "os",
        "problem",
        "syntax",
        "keys",
        "parsing",
        "container",
        "sections",
        "overrides",
        "load",
        "reload",
        "reports",
    ],
    unordered: &[],
};

const NODE_LAYOUT: Layout = Layout {
    root: "crates/node/src/",
    order: &[
        "time",
        "keeper_codec",
        "metrics",
        "protocol",
        "access",
        "clients",
        "persistence",
        "read",
        "conn",
        "writes",
        "core",
        "member",
    ],
    // `state` has a field for each component.
    unordered: &["state"],
};

const RUNTIME_LAYOUT: Layout = Layout {
    root: RUNTIME,
    order: &[
        "platform",
        "resources",
        "net",
        "tasks",
        "security",
        "storage",
        "core",
        "ensemble",
        "admin",
        "backup",
        "session_history",
        "settings",
        "control",
        "clients",
        "startup",
    ],
    // `state` has a field for each component.
    unordered: &["state"],
};

/// The other large crates. Their folders group the modules by subject, in no order.
const GROUPED: &[&str] = &[
    "crates/cli/src/",
    "crates/health/src/",
    "crates/ops/src/",
    "crates/zab/src/",
];

/// Checks each crate in [`LAYOUTS`] and [`GROUPED`].
pub(super) fn order(files: &[File]) -> Vec<String> {
    let graphs = graphs(files);
    let mut problems = Vec::new();
    for layout in LAYOUTS {
        match graphs.get(layout.root) {
            Some(graph) => problems.extend(layout.misplaced(graph)),
            None => problems.push(format!("{}: has no source files", layout.root)),
        }
        problems.extend(crowded(layout.root, files));
        problems.extend(layout.hidden_imports(files));
    }
    problems.extend(GROUPED.iter().filter_map(|root| crowded(root, files)));
    problems
}

impl Layout {
    /// Reports each import of a later folder, and each top-level module that has no place in the order.
    fn misplaced(&self, graph: &Graph<'_>) -> Vec<String> {
        let root = self.root;
        let rank = |module: &Module| self.order.iter().position(|it| module.first() == Some(it));
        let mut problems = BTreeSet::new();
        for (from, imports) in graph {
            let Some(own) = rank(from) else {
                let unknown = from.first().filter(|name| !self.unordered.contains(name));
                problems.extend(unknown.map(|name| {
                    format!(
                        "{root}{name}: move it into a folder, or add it to the crate's order in {}",
                        file!()
                    )
                }));
                continue;
            };
            for to in imports.iter().filter(|to| rank(to) > Some(own)) {
                let (from, to) = (from.join("::"), to.join("::"));
                problems.insert(format!(
                    "{root}: {from} uses {to}, whose folder comes later"
                ));
            }
        }
        Vec::from_iter(problems)
    }

    /// Reports each import of a module through the path under which the crate's root exports it. That would hide its
    /// folder from [`Layout::misplaced`].
    fn hidden_imports(&self, files: &[File]) -> BTreeSet<String> {
        let is_module = |name: &str| name.chars().all(|it| it.is_ascii_lowercase() || it == '_');
        let is_listed = |name: &&str| self.order.contains(name) || self.unordered.contains(name);
        let mut problems = BTreeSet::new();
        for file in files.iter().filter(|it| it.path.starts_with(self.root)) {
            let code = file.text.split("#[cfg(test)]\nmod tests {").next();
            let imports = code.into_iter().flat_map(str::lines);
            let first_names = imports
                .filter_map(|line| Some(line.strip_prefix("use crate::")?.split_once("::")?.0));
            for name in first_names.filter(|name| is_module(name) && !is_listed(name)) {
                let file = file.path.display();
                problems.insert(format!("{file}: import {name} through its folder"));
            }
        }
        problems
    }
}

/// Reports a source directory with more than [`MAX_TOP_LEVEL_ENTRIES`].
fn crowded(root: &str, files: &[File]) -> Option<String> {
    let entries = files
        .iter()
        .filter_map(|file| file.path.strip_prefix(root).ok()?.iter().next());
    let count = BTreeSet::from_iter(entries).len();
    (count > MAX_TOP_LEVEL_ENTRIES).then(|| {
            format!("{root}: has {count} entries, more than {MAX_TOP_LEVEL_ENTRIES}: move some into a folder")
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(sources: &[(&str, &str)]) -> Vec<File> {
        let file = |&(path, text): &(&str, &str)| File {
            path: format!("crates/{path}").into(),
            text: text.to_owned(),
        };
        sources.iter().map(file).collect()
    }

    #[test]
    fn a_later_folder_and_a_loose_module_are_reported() {
        let sources = files(&[
            (
                "runtime/src/net/listen.rs",
                "use crate::startup::run::serve;\nuse crate::state::Server;",
            ),
            (
                "runtime/src/startup/run.rs",
                "use crate::net::listen::listen;",
            ),
            (
                "runtime/src/state/mod.rs",
                "use crate::startup::run::serve;",
            ),
            ("runtime/src/loose.rs", ""),
        ]);
        let found = RUNTIME_LAYOUT.misplaced(&graphs(&sources)[RUNTIME]);
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[0].contains("net::listen uses startup::run"));
        assert!(found[1].contains("loose: move it"));
        assert_eq!(order(&[]).len(), LAYOUTS.len());
    }

    #[test]
    fn an_import_through_the_root_is_reported() {
        let imports =
            "use crate::Settings;\nuse crate::access::auth::SUPER;\nuse crate::disk::Disk;";
        let found = NODE_LAYOUT.hidden_imports(&files(&[("node/src/metrics/cost.rs", imports)]));
        assert_eq!(
            Vec::from_iter(found),
            ["crates/node/src/metrics/cost.rs: import disk through its folder"]
        );
    }

    #[test]
    fn a_folder_counts_as_one_of_at_most_24_entries() {
        let with_loose_files = |count: usize| {
            let mut all = files(&[
                ("config/src/keys/mod.rs", ""),
                ("config/src/keys/table.rs", ""),
            ]);
            for number in 0..count {
                all.extend(files(&[(&format!("config/src/file{number}.rs"), "")]));
            }
            order(&all)
                .iter()
                .any(|it| it.contains("entries, more than 24"))
        };
        assert_eq!([23, 24].map(with_loose_files), [false, true]);
    }
}
