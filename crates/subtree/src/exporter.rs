//! Writes a live subtree in one of the formats of [`export`](crate::export).

use std::io::{self, Write};
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::future::BoxFuture;
use zooid_client::Client;

use crate::export::directory::DirectoryWriter;
use crate::export::layout::{self, FileSink};
use crate::export::{Entry, Format, json};
use crate::path::is_within;
use crate::source::{Item, Source};
use crate::tracker::{OperationError, Problem, ProgressTracker};
use crate::walk::Walker;

const MAX_NAMED_FILES: usize = 10;

/// Writes a live subtree. Unreadable nodes are omitted and reported, and masked ACLs are written and reported. Only an
/// export without such problems gets the closing marker.
pub struct Exporter<'a> {
    source: Source,
    root: &'a str,
    tracker: &'a mut ProgressTracker,
    /// The number of nodes that were written.
    pub nodes: u64,
    /// Whether the server has hidden the type of a node.
    pub is_untyped: bool,
}

impl<'a> Exporter<'a> {
    /// Reads the subtree ACLs of the subtree at `root`.
    ///
    /// # Errors
    /// The request fails.
    pub async fn new(
        client: &Client,
        root: &'a str,
        tracker: &'a mut ProgressTracker,
    ) -> Result<Exporter<'a>, OperationError> {
        let mut source = Source::live(Walker::new(client, root), root);
        source.read_rules(client).await?;
        Ok(Exporter {
            source,
            root,
            tracker,
            nodes: 0,
            is_untyped: false,
        })
    }

    /// Whether no node has had a problem.
    pub fn is_complete(&self) -> bool {
        self.tracker.summary.failed == 0
    }

    /// Writes the subtree to a stream.
    ///
    /// # Errors
    /// The walk or the output fails, or too many nodes have a problem.
    pub fn write<'w>(
        &'w mut self,
        format: Format,
        mut output: &'w mut (dyn Write + Send),
    ) -> BoxFuture<'w, Result<(), OperationError>> {
        Box::pin(async move {
            if !format.gzip {
                return self.write_uncompressed(format, &mut output).await;
            }
            let mut encoder = GzEncoder::new(output, Compression::default());
            self.write_uncompressed(format, &mut encoder).await?;
            encoder.finish()?;
            Ok(())
        })
    }

    /// Writes the subtree to a directory, which stays as it is unless the export is complete.
    ///
    /// # Errors
    /// As [`Exporter::write`], or the directory is not an export. Without `deletes`, it has files that would be deleted.
    pub async fn write_directory(
        &mut self,
        path: &Path,
        deletes: bool,
    ) -> Result<(), OperationError> {
        let mut directory = DirectoryWriter::create(path)?;
        self.write_files(&mut directory).await?;
        if !self.is_complete() {
            return Ok(());
        }
        let surplus = if deletes {
            Vec::new()
        } else {
            directory.surplus()?
        };
        if !surplus.is_empty() {
            let mut names: Vec<_> = surplus
                .iter()
                .take(MAX_NAMED_FILES)
                .map(|it| it.display().to_string())
                .collect();
            names.extend(
                (surplus.len() > MAX_NAMED_FILES)
                    .then(|| format!("and {} more", surplus.len() - MAX_NAMED_FILES)),
            );
            return Err(OperationError::Output(io::Error::other(format!(
                "nothing was changed, because {} has no node for these files: {}. Move or import them, or delete them with --delete",
                self.root,
                names.join(", ")
            ))));
        }
        Ok(directory.commit()?)
    }

    async fn write_uncompressed(
        &mut self,
        format: Format,
        output: &mut (impl Write + Send),
    ) -> Result<(), OperationError> {
        if format.tar {
            let mut archive = tar::Builder::new(output);
            self.write_files(&mut archive).await?;
            return Ok(archive.finish()?);
        }
        while let Some(entry) = self.next_entry().await? {
            output.write_all(json::format(&entry, self.root).as_bytes())?;
            output.write_all(b"\n")?;
        }
        if self.is_complete() {
            writeln!(output, "{}", json::CLOSING_LINE)?;
        }
        Ok(())
    }

    async fn write_files(
        &mut self,
        sink: &mut (impl FileSink + Send),
    ) -> Result<(), OperationError> {
        let mut next = self.next_entry().await?;
        while let Some(entry) = next {
            // A node is stored as a directory if the next node is its child.
            next = self.next_entry().await?;
            let has_children =
                (next.as_ref()).is_some_and(|next| is_within(&next.path, &entry.path));
            layout::write_node(sink, &entry, has_children)?;
        }
        if self.is_complete() {
            sink.append(layout::END, b"")?;
        }
        Ok(())
    }

    async fn next_entry(&mut self) -> Result<Option<Entry>, OperationError> {
        while let Some(item) = self.source.next(self.tracker).await? {
            self.tracker.progress();
            let Item::Entry(mut entry, children) = item else {
                continue;
            };
            // Omitting the default keeps a parent's line unchanged when a child is added.
            entry.next_sequence.take_if(|next| *next <= children);
            if let Some(user) = entry.masked_user() {
                let path = self.source.display_path(&entry.path);
                self.tracker.problem(Problem::MaskedAcl { path, user })?;
            }
            self.nodes += 1;
            self.is_untyped |= entry.mode.is_none();
            return Ok(Some(entry));
        }
        Ok(None)
    }
}
