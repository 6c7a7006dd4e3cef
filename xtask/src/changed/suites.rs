//! Derives from the suites' source which suites use the files of which others.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;

use crate::parts::PARTS;
use crate::tidy;

/// The directories `interop/GROUP/NAME` of all suites.
pub(super) struct SuiteGraph(Vec<Suite>);

struct Suite {
    part: &'static str,
    group: String,
    directory: String,
    /// The text of all its files.
    source: String,
}

impl SuiteGraph {
    pub(super) fn read() -> Result<SuiteGraph> {
        let files = tidy::read_all()?;
        let mut suites = Vec::new();
        for files in files.chunk_by(|a, b| locate(&a.path) == locate(&b.path)) {
            if let Some((part, group, directory)) = locate(&files[0].path) {
                suites.push(Suite {
                    part,
                    group: group.to_owned(),
                    directory: directory.to_owned(),
                    source: files.iter().map(|file| file.text.as_str()).collect(),
                });
            }
        }
        Ok(SuiteGraph(suites))
    }

    /// Returns the suite that contains `path`, and those that use it directly or through others.
    pub(super) fn users_of(&self, path: &str) -> Option<BTreeSet<&'static str>> {
        let (owner, ..) = locate(Path::new(path))?;
        let mut pending = vec![self.0.iter().find(|suite| suite.part == owner)?];
        let mut users = BTreeSet::new();
        while let Some(suite) = pending.pop() {
            if users.insert(suite.part) {
                pending.extend(self.0.iter().filter(|other| other.uses(suite)));
            }
        }
        Some(users)
    }
}

impl Suite {
    /// True if it names the other suite in an import or a path. A false match costs only time.
    fn uses(&self, other: &Suite) -> bool {
        let Suite {
            group, directory, ..
        } = other;
        let references = [
            format!("{group}.{directory}"),
            format!("{group}/{directory}"),
            format!("../{directory}"),
        ];
        references.iter().any(|text| self.source.contains(text))
    }
}

/// Returns the part, the group and the directory of the suite that contains a path.
fn locate(path: &Path) -> Option<(&'static str, &str, &str)> {
    let mut names = path.to_str()?.strip_prefix("interop/")?.split('/');
    let group = names.next()?;
    let directory = names.next()?;
    let name = directory.replace('_', "-");
    let part = PARTS
        .iter()
        .find(|part| part.is_suite() && part.name == name)?;
    Some((part.name, group, directory))
}
