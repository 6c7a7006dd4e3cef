//! Stores what a link must remember beside its checkpoint, in children of its node.

use anyhow::{Context as _, ensure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Target;
use crate::session::{create_protected, has_transient_cause};

const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    format: u32,
    #[serde(flatten)]
    record: T,
}

impl Target {
    /// Reads the child `name`, or returns the default if there is none.
    pub(super) async fn load_record<T: DeserializeOwned + Default>(
        &self,
        name: &str,
    ) -> anyhow::Result<T> {
        let path = format!("{}/{name}", self.node);
        let data = match self.client.get(&path).await {
            Err(error) if error.is_no_node() => return Ok(T::default()),
            read => read?.0.unwrap_or_default(),
        };
        let stored: Versioned<T> = serde_json::from_slice(&data)
            .with_context(|| format!("{path} in the target is invalid: delete it"))?;
        ensure!(
            stored.format <= FORMAT,
            "{path} has format {}, which needs a newer release of Zooid",
            stored.format
        );
        Ok(stored.record)
    }

    /// Replaces the child `name`. Waits while the target is unreachable.
    pub(super) async fn store_record(
        &mut self,
        name: &str,
        record: &impl Serialize,
    ) -> anyhow::Result<()> {
        let path = format!("{}/{name}", self.node);
        let data = serde_json::to_vec(&Versioned {
            format: FORMAT,
            record,
        })?;
        loop {
            let stored = match self.client.set(&path, &data[..], None).await {
                Err(error) if error.is_no_node() => {
                    create_protected(&self.client, &path, &data).await
                }
                set => set
                    .map(drop)
                    .with_context(|| format!("cannot write {path} in the target")),
            };
            match stored {
                Err(error) if has_transient_cause(&error) => _ = self.read().await?,
                stored => return stored,
            }
        }
    }
}
