//! Checks the imports between the files of each crate and of the console.
//!
//! A file may use what its parent modules declare: they are one module, split for its size.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::text::File;

const CONSOLE: &str = "console/src/";
const CLI: &str = "crates/cli/src/";

/// The top-level modules of the binary that commands share. Each module in another folder is a command.
const CLI_SHARED: &[&str] = &["help", "shared", "terminal"];

/// The parts of `main.rs` that dispatch to commands.
const CLI_DISPATCH: &[&str] = &["argv", "server_args"];

/// A module, by its names from the root of the crate.
pub(super) type Module<'a> = Vec<&'a str>;

/// The modules that each module imports.
pub(super) type Graph<'a> = BTreeMap<Module<'a>, BTreeSet<Module<'a>>>;

/// Reports the shortest import cycle through each file.
pub(super) fn import_cycles(files: &[File]) -> Vec<String> {
    let mut problems = Vec::new();
    for (root, graph) in graphs(files) {
        let mut reported = BTreeSet::new();
        for cycle in graph
            .keys()
            .filter_map(|start| shortest_cycle(&graph, start))
        {
            if reported.insert(cycle.iter().copied().collect::<BTreeSet<_>>()) {
                let names: Vec<String> = cycle.iter().map(|module| module.join("::")).collect();
                problems.push(format!("{root}: import cycle: {}", names.join(" -> ")));
            }
        }
    }
    problems
}

/// Reports each import of a command by anything but `main.rs` and the command itself.
pub(super) fn command_imports(files: &[File]) -> Vec<String> {
    let graph = graphs(files).remove(CLI).unwrap_or_default();
    let edges = graph
        .iter()
        .flat_map(|(from, all)| all.iter().map(move |to| (from, to)));
    edges
        .filter(|(from, to)| {
            from.first()
                .is_some_and(|name| !CLI_DISPATCH.contains(name))
                && !from.starts_with(&to[..to.len().min(2)])
                && !CLI_SHARED.contains(&to[0])
        })
        .map(|(from, to)| {
            let (from, to) = (from.join("::"), to.join("::"));
            format!(
                "{CLI}: {from} imports the command module {to}: move the shared code to a library"
            )
        })
        .collect()
}

/// The import graph of each source directory.
pub(super) fn graphs(files: &[File]) -> BTreeMap<&str, Graph<'_>> {
    let mut roots: BTreeMap<&str, BTreeMap<Module, &str>> = BTreeMap::new();
    for file in files {
        if let Some((root, module)) = file.path.to_str().and_then(module) {
            roots.entry(root).or_default().insert(module, &file.text);
        }
    }
    let mut graphs = BTreeMap::new();
    for (root, sources) in roots {
        let graph: &mut Graph = graphs.entry(root).or_default();
        for (from, text) in &sources {
            let paths = match root {
                CONSOLE => typescript_paths(from, text),
                _ => paths(from, text),
            };
            let imported = paths.into_iter().filter_map(|path| {
                let prefixes = sources.keys().filter(|module| path.starts_with(module));
                prefixes.max_by_key(|module| module.len()).cloned()
            });
            graph.insert(
                from.clone(),
                imported.filter(|to| !from.starts_with(to)).collect(),
            );
        }
    }
    graphs
}

/// The source directory and the module of a file. Tests and other files have none.
fn module(path: &str) -> Option<(&str, Module<'_>)> {
    let (root, path) = path.split_at(path.find("/src/")? + "/src/".len());
    let (path, extension) = path.rsplit_once('.')?;
    let names = path
        .split('/')
        .filter(|name| !["mod", "lib", "main"].contains(name) || root == CONSOLE);
    let names: Module = names.collect();
    let is_test = names.iter().any(|name| name.starts_with("test"));
    (["rs", "ts", "tsx"].contains(&extension) && !is_test).then_some((root, names))
}

/// The targets of a TypeScript file's relative imports.
fn typescript_paths<'a>(own: &Module<'a>, text: &'a str) -> Vec<Module<'a>> {
    let targets = text.split(" from ").skip(1).filter_map(|rest| {
        let target = rest.strip_prefix(['"', '\''])?.split(['"', '\'']).next()?;
        target.starts_with('.').then_some(target)
    });
    let resolve = |target: &'a str| {
        let mut path = own[..own.len() - 1].to_vec();
        for name in target.split('/') {
            match name {
                "." => {}
                ".." => drop(path.pop()),
                _ => path.push(name.rsplit_once('.').map_or(name, |(stem, _)| stem)),
            }
        }
        path
    };
    targets.map(resolve).collect()
}

/// The paths in the code of a file, above its tests, from the root of the crate. Those of other crates name no file.
pub(super) fn paths<'a>(own: &Module<'a>, text: &'a str) -> Vec<Module<'a>> {
    let code = text.split("#[cfg(test)]\nmod tests {").next();
    let lines = code.into_iter().flat_map(str::lines);
    // A re-export only keeps a released path working.
    let lines = lines.filter(|line| !line.starts_with("pub use "));
    let code = lines.flat_map(|line| line.split("//").next());
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    let (mut found, mut path, mut groups) = (Vec::new(), Module::new(), Vec::<Module>::new());
    let (mut colons, mut is_import, mut is_rename) = (0, false, false);
    // The names that `use` has bound. A later path may start with one.
    let mut imports = BTreeMap::<&str, Module>::new();
    for piece in code.flat_map(|line| line.split_inclusive(move |c| !is_name(c))) {
        let (name, sign) = piece.split_at(piece.trim_end_matches(|c| !is_name(c)).len());
        is_import |= name == "use";
        if is_import && name == "as" {
            is_rename = true;
        } else if !name.is_empty() && std::mem::take(&mut is_rename) {
            imports.insert(name, path.clone());
        } else if !name.is_empty() {
            if colons < 2 {
                path = groups.last().unwrap_or(own).clone();
            }
            match name {
                "crate" => path.clear(),
                "super" => drop(path.pop()),
                "self" => {}
                _ if colons < 2 && groups.is_empty() && imports.contains_key(name) => {
                    path.clone_from(&imports[name]);
                }
                _ => path.push(name),
            }
            if is_import
                && sign != ":"
                && let Some(last) = path.last()
            {
                imports.insert(last, path.clone());
            }
            // A single name is a variable, and an exported macro belongs to the crate root.
            if (colons == 2 || !groups.is_empty()) && sign != "!" {
                found.push(path.clone());
            }
            colons = 0;
        }
        match sign {
            "{" if colons == 2 => groups.push(path.clone()),
            ";" => is_import = false,
            "}" => drop(groups.pop()),
            _ => {}
        }
        colons = if sign == ":" { colons + 1 } else { 0 };
        // `a::b` on the way to `a::b::c` is not used by itself.
        if colons == 2 && found.last() == Some(&path) {
            found.pop();
        }
    }
    found
}

/// The shortest path from a module back to itself, by breadth-first search.
fn shortest_cycle<'a, 'm>(
    graph: &'a Graph<'m>,
    start: &'a Module<'m>,
) -> Option<Vec<&'a Module<'m>>> {
    let mut paths = VecDeque::from([vec![start]]);
    let mut seen = BTreeSet::new();
    while let Some(path) = paths.pop_front() {
        for next in &graph[path[path.len() - 1]] {
            let longer = [&path[..], &[next]].concat();
            if next == start {
                return Some(longer);
            }
            if seen.insert(next) {
                paths.push_back(longer);
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(root: &str, sources: &[(&str, &str)]) -> Vec<File> {
        let file = |&(path, text): &(&str, &str)| File {
            path: format!("{root}{path}").into(),
            text: text.to_string(),
        };
        sources.iter().map(file).collect()
    }

    fn found(sources: &[(&str, &str)]) -> Vec<String> {
        import_cycles(&files("crates/any/src/", sources))
    }

    #[test]
    fn the_console_is_checked_too() {
        let a = ("a.ts", "import { b } from \"./views/b\";");
        let b = ("views/b.tsx", "import type { A } from '../a.ts';");
        let found = import_cycles(&files(CONSOLE, &[a, b]));
        assert_eq!(found, ["console/src/: import cycle: a -> views::b -> a"]);
    }

    #[test]
    fn only_main_imports_a_command() {
        let sources = [
            ("main.rs", "cluster::status::run(); cluster::top::run();"),
            ("terminal/output.rs", ""),
            ("cluster/status.rs", "use crate::terminal::output::print;"),
            ("cluster/top.rs", "use crate::cluster::status::table;"),
        ];
        let found = command_imports(&files(CLI, &sources));
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].contains("top imports the command module cluster::status"));
    }

    #[test]
    fn a_cycle_is_named_once_however_its_paths_are_written() {
        let found = found(&[
            (
                "state.rs",
                "use crate::{\n    clock,\n    net::{greet::Hello},\n};",
            ),
            ("net/mod.rs", ""),
            ("net/greet.rs", "use super::wire::Wire;"),
            ("net/wire.rs", "fn f(server: &crate::state::Server) {}"),
        ]);
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].ends_with("net::greet -> net::wire -> state -> net::greet"));
    }

    #[test]
    fn a_path_may_start_with_an_imported_module() {
        for source in [
            "use crate::ensemble;\nfn f() { g(ensemble::logins::check) }",
            "use crate::ensemble::{self, Peer};\nuse ensemble::logins::check;",
            "use crate::{ensemble as peers, net};\nfn f() { peers::logins::check() }",
        ] {
            let found = found(&[
                ("logins.rs", source),
                ("ensemble.rs", "pub mod logins;"),
                ("ensemble/logins.rs", "use crate::logins::stamp;"),
            ]);
            assert_eq!(found.len(), 1, "{source}");
        }
    }

    #[test]
    fn parents_tests_and_comments_make_no_cycle() {
        let a = "use super::{Api, b::B};";
        let b = "// crate::api::a\n#[cfg(test)]\nmod tests {\n    use crate::api::a::A;\n}";
        let sources = [
            ("api/mod.rs", "use a::A;"),
            ("api/a.rs", a),
            ("api/b.rs", b),
        ];
        assert_eq!(found(&sources), [""; 0]);
    }
}
