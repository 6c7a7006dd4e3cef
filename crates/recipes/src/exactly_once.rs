//! Applies writes exactly once, even if replies are lost.
//!
//! The tree does not record which client made a write. Each write is therefore combined in a multi
//! with an update of a marker, an ephemeral node that one writer uses at a time. After a lost
//! reply, the marker's version shows whether the write was applied.

use std::sync::{Arc, Mutex, PoisonError};

use zooid_client::{Client, Error as ClientError, Op, OpResult};

use crate::ephemeral::{EphemeralGuard, EphemeralSpec, await_lost_write, hex, with_retries};
use crate::error::Error;
use crate::options::RecipeOptions;

/// Maximum number of consecutive lost replies to one write.
const MAX_ATTEMPTS: usize = 30;
/// Maximum number of idle markers kept for reuse.
const MAX_IDLE_MARKERS: usize = 16;

/// The marker pool of one recipe at one path.
#[derive(Debug, Clone)]
pub(crate) struct IdempotencyMarkers {
    parent: String,
    setup: RecipeOptions,
    free: Arc<Mutex<Vec<IdempotencyMarker>>>,
}

#[derive(Debug)]
struct IdempotencyMarker {
    ephemeral: EphemeralGuard,
    version: i32,
}

impl IdempotencyMarkers {
    /// Stores the markers alongside `path`, because other libraries treat all its children as part
    /// of the recipe.
    pub(crate) fn alongside(path: &str, setup: &RecipeOptions) -> IdempotencyMarkers {
        IdempotencyMarkers {
            parent: setup.bookkeeping_path(path, "marks"),
            setup: RecipeOptions {
                data: Vec::new(),
                ..setup.clone()
            },
            free: Arc::default(),
        }
    }

    /// Applies `ops` atomically and at most once. Returns `None` if they were applied but the reply
    /// was lost.
    ///
    /// # Errors
    ///
    /// If [`Error::may_have_executed`] is true, the session ended before the reply.
    pub(crate) async fn multi(
        &self,
        client: &Client,
        ops: &[Op<'_>],
    ) -> Result<Option<Vec<OpResult>>, Error> {
        loop {
            let marker = self.marker(client).await?;
            match self.multi_with(marker, ops).await {
                // Another client deleted the marker, so retry with a new one.
                Err(ClientError::Multi { index, .. }) if index == ops.len() => {}
                result => return Ok(result?),
            }
        }
    }

    async fn multi_with(
        &self,
        IdempotencyMarker { ephemeral, version }: IdempotencyMarker,
        ops: &[Op<'_>],
    ) -> Result<Option<Vec<OpResult>>, ClientError> {
        let client = ephemeral.client().clone();
        let path = ephemeral.node().path.clone();
        let mut all = ops.to_vec();
        all.push(Op::set(&path, b"", Some(version)));
        let mut tries = 1;
        let results = loop {
            let error = match client.multi(&all).await {
                Ok(mut results) => {
                    results.pop();
                    break Some(results);
                }
                Err(error) => error,
            };
            if !error.may_have_executed() {
                let is_gone =
                    matches!(error, ClientError::Multi { index, .. } if index == ops.len());
                if is_gone {
                    ephemeral.forget();
                } else {
                    self.return_to_pool(IdempotencyMarker { ephemeral, version });
                }
                return Err(error);
            }
            tries += 1;
            let look = async {
                with_retries(|| await_lost_write(&client, &path)).await?;
                with_retries(|| client.exists(&path)).await
            };
            match look.await {
                Ok(Some(stat)) if stat.version != version => break None,
                Ok(Some(_)) if tries <= MAX_ATTEMPTS => {}
                // Return the original error, because the write may have been applied.
                _ => return Err(error),
            }
        };
        // A marker is dropped before its version wraps, because -1 would match every version.
        if let Some(version) = version.checked_add(1) {
            self.return_to_pool(IdempotencyMarker { ephemeral, version });
        }
        Ok(results)
    }

    /// Takes an idle marker of the current session, or creates one.
    async fn marker(&self, client: &Client) -> Result<IdempotencyMarker, Error> {
        let session = client.credentials().id;
        loop {
            let free = self.free().pop();
            match free {
                Some(marker) if marker.ephemeral.client().credentials().id == session => {
                    return Ok(marker);
                }
                Some(_) => {}
                None => break,
            }
        }
        let wanted = EphemeralSpec {
            client: client.clone(),
            parent: self.parent.clone(),
            names: vec![hex()],
            sequential: false,
        };
        let own = EphemeralGuard::create(wanted, &self.setup).await;
        let ephemeral = own.map_err(Error::for_bookkeeping_node)?;
        Ok(IdempotencyMarker {
            ephemeral,
            version: 0,
        })
    }

    fn return_to_pool(&self, marker: IdempotencyMarker) {
        let mut free = self.free();
        if free.len() < MAX_IDLE_MARKERS {
            free.push(marker);
        }
    }

    fn free(&self) -> std::sync::MutexGuard<'_, Vec<IdempotencyMarker>> {
        self.free.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
