//! Distributed counters.

use futures_core::Stream;
use futures_util::stream;
use zooid_client::{Client, CreateMode, ErrorCode, Op};

use crate::cache::{Changes, NodeCache};
use crate::ephemeral::{create_parents, parent, with_retries};
use crate::error::Error;
use crate::exactly_once::IdempotencyMarkers;
use crate::options::{NamingConvention, RecipeOptions};

/// The encoding of a counter in its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum CounterEncoding {
    /// Eight bytes: Curator's `DistributedAtomicLong`, the default.
    Long,
    /// Four bytes: Curator's `SharedCount` and `DistributedAtomicInteger`, and kazoo's `Counter` with
    /// `support_curator=True`; the default with [`NamingConvention::Both`].
    Int,
    /// Text: kazoo's `Counter`, the default with [`NamingConvention::Kazoo`].
    Text,
}

impl CounterEncoding {
    fn expected(self) -> &'static str {
        match self {
            CounterEncoding::Long => "an 8-byte integer",
            CounterEncoding::Int => "a 4-byte integer",
            CounterEncoding::Text => "a decimal integer",
        }
    }

    fn read(self, data: &[u8]) -> Option<i64> {
        match self {
            CounterEncoding::Long => data.try_into().ok().map(i64::from_be_bytes),
            CounterEncoding::Int => data.try_into().ok().map(i32::from_be_bytes).map(i64::from),
            // kazoo treats an empty node as a new counter.
            CounterEncoding::Text if data.is_empty() => Some(0),
            CounterEncoding::Text => std::str::from_utf8(data).ok()?.trim().parse().ok(),
        }
    }

    /// Encodes `value`, or returns `None` if it is out of range.
    fn write(self, value: i64) -> Option<Vec<u8>> {
        match self {
            CounterEncoding::Long => Some(value.to_be_bytes().to_vec()),
            CounterEncoding::Int => Some(i32::try_from(value).ok()?.to_be_bytes().to_vec()),
            CounterEncoding::Text => Some(value.to_string().into_bytes()),
        }
    }
}

/// A distributed counter. Each addition is applied exactly once, even if replies are lost.
///
/// ```no_run
/// # async fn example(client: zooid_client::Client) -> Result<(), zooid_recipes::Error> {
/// let orders = zooid_recipes::Counter::new(&client, "/orders");
/// println!("this is order {}", orders.add(1).await?);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Counter {
    client: Client,
    path: String,
    setup: RecipeOptions,
    encoding: CounterEncoding,
    once: IdempotencyMarkers,
}

impl Counter {
    /// Creates a handle to the counter at `path`. A missing node counts as 0.
    pub fn new(client: &Client, path: &str) -> Counter {
        Counter::with(client, path, RecipeOptions::default())
    }

    /// Like [`Counter::new`], but with a custom [`RecipeOptions`].
    pub fn with(client: &Client, path: &str, setup: RecipeOptions) -> Counter {
        Counter {
            client: client.clone(),
            path: path.to_owned(),
            once: IdempotencyMarkers::alongside(path, &setup),
            encoding: match setup.convention() {
                NamingConvention::Curator => CounterEncoding::Long,
                NamingConvention::Kazoo => CounterEncoding::Text,
                NamingConvention::Both => CounterEncoding::Int,
            },
            setup,
        }
    }

    /// Sets the encoding of the counter.
    #[must_use]
    pub fn encoding(mut self, digits: CounterEncoding) -> Counter {
        self.encoding = digits;
        self
    }

    /// Returns the current value.
    pub async fn get(&self) -> Result<i64, Error> {
        let client = self.client.renew_session().await?;
        Ok(self.read(&client).await?.map_or(0, |(value, _)| value))
    }

    /// Atomically adds `amount` and returns the new value.
    ///
    /// # Errors
    ///
    /// Fails without changing the counter if the sum overflows its encoding.
    /// [`Error::may_have_executed`] is true only if the session ended before the servers replied.
    pub async fn add(&self, amount: i64) -> Result<i64, Error> {
        self.change(|value| value.checked_add(amount)).await
    }

    /// Sets the value.
    pub async fn set(&self, value: i64) -> Result<(), Error> {
        self.change(|_| Some(value)).await.map(drop)
    }

    /// Sets the value if it equals `expected`, and returns whether it did.
    pub async fn replace(&self, expected: i64, value: i64) -> Result<bool, Error> {
        let mut was_expected = false;
        self.change(|now| {
            was_expected = now == expected;
            Some(if was_expected { value } else { now })
        })
        .await?;
        Ok(was_expected)
    }

    /// Returns a receiver for the current value and each change.
    pub fn watch(&self) -> CounterUpdates {
        let cache = NodeCache::new(&self.client, &self.path);
        CounterUpdates {
            changes: cache.changes(),
            encoding: self.encoding,
            path: self.path.clone(),
        }
    }

    async fn change(&self, mut next: impl FnMut(i64) -> Option<i64>) -> Result<i64, Error> {
        let client = self.client.renew_session().await?;
        let acl = &self.setup.acl;
        loop {
            let found = self.read(&client).await?;
            let old = found.map_or(0, |(value, _)| value);
            let new = next(old);
            let Some((new, data)) = new.and_then(|new| Some((new, self.encoding.write(new)?)))
            else {
                return Err(Error::Misuse {
                    path: self.path.clone(),
                    problem: "the value is out of range for the counter, which is unchanged",
                });
            };
            let write = match found {
                Some(_) if new == old => return Ok(new),
                Some((_, version)) => Op::set(&self.path, data.as_slice(), Some(version)),
                None => Op::create(&self.path, data.as_slice(), acl, CreateMode::Persistent),
            };
            match self.once.multi(&client, &[write]).await {
                Ok(_) => return Ok(new),
                Err(Error::Client(error)) => match error.code() {
                    // Another client wrote first, so retry.
                    Some(ErrorCode::BadVersion | ErrorCode::NodeExists) => {}
                    Some(ErrorCode::NoNode) if found.is_some() => {}
                    Some(ErrorCode::NoNode) => match parent(&self.path) {
                        Some(above) => {
                            create_parents(&client, above, self.setup.convention().parents(), acl)
                                .await?;
                        }
                        None => return Err(error.into()),
                    },
                    _ => return Err(error.into()),
                },
                Err(error) => return Err(error),
            }
        }
    }

    /// Reads the value and the version of its node.
    async fn read(&self, client: &Client) -> Result<Option<(i64, i32)>, Error> {
        match with_retries(|| client.get(&self.path)).await {
            Ok((data, stat)) => {
                let data = data.unwrap_or_default();
                let value = number(self.encoding, &self.path, &data)?;
                Ok(Some((value, stat.version)))
            }
            Err(error) if error.is_no_node() => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

fn number(digits: CounterEncoding, path: &str, data: &[u8]) -> Result<i64, Error> {
    digits.read(data).ok_or_else(|| Error::Data {
        path: path.to_owned(),
        found: format!("{} bytes of other data", data.len()),
        expected: digits.expected(),
    })
}

/// A receiver of a counter's values. Rapid changes may be coalesced.
#[derive(Debug)]
pub struct CounterUpdates {
    changes: Changes,
    encoding: CounterEncoding,
    path: String,
}

impl CounterUpdates {
    /// Waits for the next value. Returns `None` once the client is closed.
    pub async fn next(&mut self) -> Option<Result<i64, Error>> {
        let change = self.changes.next().await?;
        Some(match change.new {
            Some(node) => number(
                self.encoding,
                &self.path,
                node.data.as_deref().unwrap_or_default(),
            ),
            None => Ok(0),
        })
    }

    /// Converts the receiver into a stream.
    pub fn into_stream(self) -> impl Stream<Item = Result<i64, Error>> + Send {
        stream::unfold(self, |mut all| async { Some((all.next().await?, all)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_those_of_curator_and_kazoo() {
        for (digits, value, data) in [
            (CounterEncoding::Int, 7, &b"\0\0\0\x07"[..]),
            (CounterEncoding::Int, -2, b"\xff\xff\xff\xfe"),
            (CounterEncoding::Long, 7, b"\0\0\0\0\0\0\0\x07"),
            (CounterEncoding::Text, -2, b"-2"),
        ] {
            assert_eq!(digits.write(value).as_deref(), Some(data));
            assert_eq!(digits.read(data), Some(value));
        }
    }

    #[test]
    fn what_is_no_number_is_refused() {
        // Curator's SharedCount would read the first half of the eight bytes, and count on from 0.
        assert_eq!(CounterEncoding::Int.read(b"\0\0\0\0\0\0\0\x07"), None);
        assert_eq!(CounterEncoding::Int.read(b""), None);
        assert_eq!(CounterEncoding::Text.read(b"1.5"), None);
        assert_eq!(CounterEncoding::Text.read(b""), Some(0));
        assert_eq!(CounterEncoding::Text.read(b" 7\r\n"), Some(7));
        assert_eq!(CounterEncoding::Int.write(1 << 31), None);
    }
}
