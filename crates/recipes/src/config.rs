//! Typed configuration that is stored in a node and tracks its changes.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_core::Stream;
use futures_util::stream;
use serde::Serialize;
use serde::de::value::{Error as TextError, StrDeserializer};
use serde::de::{DeserializeOwned, IntoDeserializer};
use serde_json::Value;
use tokio::sync::watch;
use zooid_client::{Client, CreateMode, Error as ClientError, ErrorCode, Op};

use crate::cache::{CacheStatus, Changes, NodeCache};
use crate::ephemeral::{create_parents, parent, with_retries};
use crate::error::Error;
use crate::exactly_once::IdempotencyMarkers;
use crate::options::RecipeOptions;
use crate::persistent_node::{AbortOnDrop, closed};

/// The encoding of a value in its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[non_exhaustive]
pub enum Format {
    /// JSON.
    #[default]
    Json,
    /// A single plain-text value: a string, number, boolean or variant name. Trailing line breaks
    /// are ignored.
    Text,
}

/// A shared configuration value that tracks the contents of a node.
///
/// If the node's data cannot be decoded, the handle keeps the last valid value and reports the
/// error.
///
/// ```no_run
/// # async fn example(client: zooid_client::Client) -> Result<(), zooid_recipes::Error> {
/// #[derive(Debug, serde::Serialize, serde::Deserialize)]
/// struct Limits {
///     requests: u32,
/// }
/// let limits = zooid_recipes::Config::<Limits>::new(&client, "/config/limits");
/// println!("{}", limits.get().await?.requests);
///
/// let mut values = limits.watch();
/// while let Some(value) = values.next().await {
///     match value {
///         Ok(limits) => println!("now {limits:?}"),
///         Err(error) => eprintln!("the last limits stay: {error}"),
///     }
/// }
/// # Ok(())
/// # }
/// ```
pub struct Config<T> {
    client: Client,
    path: String,
    setup: RecipeOptions,
    format: Format,
    once: IdempotencyMarkers,
    cache: NodeCache,
    state: watch::Receiver<ConfigState<T>>,
    /// The background task, which stops when the last handle is dropped.
    task: Arc<AbortOnDrop>,
}

impl<T> fmt::Debug for Config<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Config").field(&self.path).finish()
    }
}

impl<T> Clone for Config<T> {
    fn clone(&self) -> Self {
        Config {
            client: self.client.clone(),
            path: self.path.clone(),
            setup: self.setup.clone(),
            format: self.format,
            once: self.once.clone(),
            cache: self.cache.clone(),
            state: self.state.clone(),
            task: self.task.clone(),
        }
    }
}

struct ConfigState<T> {
    last_valid: Option<Arc<T>>,
    /// The error for the node's current contents, if any.
    fault: Option<Error>,
    is_loaded: bool,
}

impl<T: Serialize + DeserializeOwned + Send + Sync + 'static> Config<T> {
    /// Starts tracking the JSON value at `path`.
    pub fn new(client: &Client, path: &str) -> Config<T> {
        Config::with(client, path, RecipeOptions::default())
    }

    /// Like [`Config::new`], but with a custom [`RecipeOptions`], such as an ACL.
    pub fn with(client: &Client, path: &str, setup: RecipeOptions) -> Config<T> {
        Config::with_format(client, path, setup, Format::Json)
    }

    /// Starts tracking the plain-text value at `path`.
    pub fn text(client: &Client, path: &str) -> Config<T> {
        Config::with_format(client, path, RecipeOptions::default(), Format::Text)
    }

    /// Starts tracking the value at `path` with the given setup and format.
    pub fn with_format(
        client: &Client,
        path: &str,
        setup: RecipeOptions,
        format: Format,
    ) -> Config<T> {
        let cache = NodeCache::new(client, path);
        let (told, state) = watch::channel(ConfigState {
            last_valid: None,
            fault: None,
            is_loaded: false,
        });
        let follow = follow(cache.clone(), path.to_owned(), format, told);
        Config {
            client: client.clone(),
            path: path.to_owned(),
            once: IdempotencyMarkers::alongside(path, &setup),
            setup,
            format,
            cache,
            state,
            task: Arc::new(AbortOnDrop(tokio::spawn(follow))),
        }
    }

    /// Returns the last valid value, waiting only for the initial load.
    ///
    /// # Errors
    ///
    /// If there has been no valid value yet, returns the error from reading or decoding the node.
    pub async fn get(&self) -> Result<Arc<T>, Error> {
        let mut state = self.state.clone();
        let state = state.wait_for(|state| state.is_loaded).await;
        let state = state.map_err(|_| closed(&self.path))?;
        match (&state.last_valid, &state.fault) {
            (Some(good), _) => Ok(good.clone()),
            (None, Some(fault)) => Err(fault.clone()),
            (None, None) => Err(closed(&self.path)),
        }
    }

    /// Returns the last valid value without waiting, or `None` if there has been none.
    pub fn last(&self) -> Option<Arc<T>> {
        self.state.borrow().last_valid.clone()
    }

    /// Returns the error for the node's current contents, if any.
    pub fn fault(&self) -> Option<Error> {
        self.state.borrow().fault.clone()
    }

    /// Returns whether the value is up to date. While disconnected, the last known value is served.
    pub fn freshness(&self) -> CacheStatus {
        self.cache.freshness()
    }

    /// Returns a receiver for the current value and each later one. It yields an error whenever the
    /// node's contents are invalid.
    pub fn watch(&self) -> ConfigUpdates<T> {
        let mut state = self.state.clone();
        state.mark_changed();
        ConfigUpdates {
            state,
            seen: AssertUnwindSafe(self.last()),
            _config: self.clone(),
        }
    }

    /// Writes a value, creating the node if necessary.
    pub async fn set(&self, value: &T) -> Result<(), Error> {
        let client = self.client.renew_session().await?;
        let data = self.encode(value)?;
        loop {
            let set = || client.set(&self.path, data.as_slice(), None);
            match with_retries(set).await {
                Err(error) if error.is_no_node() => {}
                result => return result.map(drop).map_err(Error::from),
            }
            if self.create(&client, &data).await? {
                return Ok(());
            }
        }
    }

    /// Atomically modifies the stored value.
    ///
    /// If another client writes concurrently, `change` is called again with the new value. JSON
    /// fields unknown to `T` are preserved, except within a list that changes.
    ///
    /// # Errors
    ///
    /// Fails without writing if the value is missing or cannot be decoded.
    pub async fn update(&self, mut change: impl FnMut(&mut T)) -> Result<(), Error> {
        let client = self.client.renew_session().await?;
        loop {
            let (data, stat) = with_retries(|| client.get(&self.path)).await?;
            let held = data.unwrap_or_default();
            let mut value = decode(&self.path, self.format, &held)?;
            let was = self.encode(&value)?;
            change(&mut value);
            let mut new = self.encode(&value)?;
            let version = Some(stat.version);
            let op = match new == was {
                // Check the version without triggering watches.
                true => Op::check(&self.path, version),
                false => {
                    if self.format == Format::Json {
                        new = with_unknown::<T>(&held, &was, new);
                    }
                    Op::set(&self.path, new.as_slice(), version)
                }
            };
            match self.once.multi(&client, &[op]).await {
                Err(Error::Client(error)) if error.code() == Some(ErrorCode::BadVersion) => {}
                result => return result.map(drop),
            }
        }
    }

    /// Creates the node. Returns `false` if it already exists.
    async fn create(&self, client: &Client, data: &[u8]) -> Result<bool, Error> {
        let (acl, names) = (&self.setup.acl, self.setup.convention());
        loop {
            let create = || client.create(&self.path, data, acl, CreateMode::Persistent);
            match with_retries(create).await {
                Ok(_) => return Ok(true),
                Err(error) if error.code() == Some(ErrorCode::NodeExists) => return Ok(false),
                Err(error) if error.is_no_node() => match parent(&self.path) {
                    Some(above) => create_parents(client, above, names.parents(), acl).await?,
                    None => return Err(error.into()),
                },
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn encode(&self, value: &T) -> Result<Vec<u8>, Error> {
        let text = match self.format {
            Format::Json => serde_json::to_string_pretty(value),
            Format::Text => serde_json::to_value(value).map(|value| match value {
                serde_json::Value::String(text) => text,
                other => other.to_string(),
            }),
        };
        let text = text.map_err(|error| Error::Data {
            path: self.path.clone(),
            found: format!("a value that cannot be serialised ({error})"),
            expected: "a JSON-serialisable value",
        })?;
        Ok(text.into_bytes())
    }
}

async fn follow<T: DeserializeOwned>(
    cache: NodeCache,
    path: String,
    format: Format,
    told: watch::Sender<ConfigState<T>>,
) {
    let mut changes: Changes = cache.changes();
    // A missing node produces no change, so publish the initial state here.
    if let Err(fault) = cache.loaded().await {
        let is_over = fault.is_session_ended();
        told.send_modify(|state| {
            state.fault = Some(fault);
            state.is_loaded = true;
        });
        if is_over {
            return;
        }
    } else if cache.get().is_none() {
        told.send_modify(|state| {
            state.fault = Some(missing(&path));
            state.is_loaded = true;
        });
    }
    while let Some(change) = changes.next().await {
        let value = match &change.new {
            Some(node) => decode(&path, format, node.data.as_deref().unwrap_or_default()),
            None => Err(missing(&path)),
        };
        if let Err(fault) = &value {
            tracing::warn!(error = %fault, "invalid configuration value; keeping the last valid one");
        }
        told.send_modify(|state| {
            state.is_loaded = true;
            match value {
                Ok(value) => {
                    state.last_valid = Some(Arc::new(value));
                    state.fault = None;
                }
                Err(fault) => state.fault = Some(fault),
            }
        });
    }
}

fn missing(path: &str) -> Error {
    Error::Client(ClientError::Refused {
        op: "GetData",
        path: path.to_owned(),
        code: ErrorCode::NoNode.code(),
    })
}

fn decode<T: DeserializeOwned>(path: &str, format: Format, data: &[u8]) -> Result<T, Error> {
    let wrong = |fault: String| Error::Data {
        path: path.to_owned(),
        found: format!("invalid data ({fault})"),
        expected: match format {
            Format::Json => "JSON that matches the application's type",
            Format::Text => "a value as plain text",
        },
    };
    let text = std::str::from_utf8(data).map_err(|error| wrong(error.to_string()))?;
    // Some editors prepend a byte order mark.
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    if format == Format::Text {
        let text = text.trim_end_matches(['\r', '\n']);
        let plain: StrDeserializer<'_, TextError> = text.into_deserializer();
        return T::deserialize(plain)
            .or_else(|fault| serde_json::from_str(text.trim()).map_err(|_| fault))
            .map_err(|fault| wrong(fault.to_string()));
    }
    serde_json::from_str(text).map_err(|error| wrong(error.to_string()))
}

/// Merges into `new` the fields of `held` that are absent from `was`, the part that `T` decoded. A
/// newer version of the application may need them.
fn with_unknown<T: Serialize + DeserializeOwned>(held: &[u8], was: &[u8], new: Vec<u8>) -> Vec<u8> {
    let with_all = || {
        let held = held.strip_prefix("\u{feff}".as_bytes()).unwrap_or(held);
        let wanted: Value = serde_json::from_slice(&new).ok()?;
        let was = serde_json::from_slice(was).ok()?;
        let all = merged(serde_json::from_slice(held).ok()?, &was, wanted.clone());
        if all == wanted {
            return None;
        }
        // A field with an alias must not appear under both names, so verify the round trip.
        let text = serde_json::to_vec_pretty(&all).ok()?;
        let again = serde_json::to_vec(&serde_json::from_slice::<T>(&text).ok()?).ok()?;
        let again = serde_json::from_slice(&again).ok()?;
        (in_order(again) == in_order(wanted)).then_some(text)
    };
    with_all().unwrap_or(new)
}

fn merged(held: Value, was: &Value, new: Value) -> Value {
    match (held, was, new) {
        (Value::Object(mut held), Value::Object(was), Value::Object(new)) => {
            held.retain(|name, _| new.contains_key(name) || !was.contains_key(name));
            for (name, item) in new {
                let item = match (held.remove(&name), was.get(&name)) {
                    (Some(held), Some(was)) => merged(held, was, item),
                    _ => item,
                };
                held.insert(name, item);
            }
            Value::Object(held)
        }
        (held, Value::Array(was), Value::Array(new)) if *was == new => held,
        (_, _, new) => new,
    }
}

/// Sorts arrays for comparison, because sets serialise in arbitrary order.
fn in_order(value: Value) -> Value {
    match value {
        Value::Array(items) => {
            let mut items: Vec<Value> = items.into_iter().map(in_order).collect();
            items.sort_by_cached_key(Value::to_string);
            Value::Array(items)
        }
        Value::Object(items) => {
            let items = items.into_iter();
            Value::Object(items.map(|(name, item)| (name, in_order(item))).collect())
        }
        other => other,
    }
}

/// A receiver of the successive values of a [`Config`].
pub struct ConfigUpdates<T> {
    state: watch::Receiver<ConfigState<T>>,
    /// The last valid value when this receiver was created, or the one that it has returned since. Only its address is
    /// used, so it cannot expose a value that a panic has left inconsistent.
    seen: AssertUnwindSafe<Option<Arc<T>>>,
    /// Keeps the background task running.
    _config: Config<T>,
}

impl<T> fmt::Debug for ConfigUpdates<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Values").finish()
    }
}

impl<T> ConfigUpdates<T> {
    /// Waits for the next value. Rapid changes may be coalesced, but an error never replaces the
    /// last valid value before it. Returns `None` once the client is closed.
    ///
    /// # Errors
    ///
    /// Yields an error if the node is missing, unreadable or invalid. The last valid value stays
    /// active, and more values can follow.
    pub async fn next(&mut self) -> Option<Result<Arc<T>, Error>> {
        loop {
            self.state.changed().await.ok()?;
            let (fault, last_valid) = {
                let state = self.state.borrow_and_update();
                (state.fault.clone(), state.last_valid.clone())
            };
            let is_new =
                last_valid.as_ref().map(Arc::as_ptr) != self.seen.as_ref().map(Arc::as_ptr);
            self.seen.0.clone_from(&last_valid);
            match (fault, last_valid) {
                // Without this value, a slow reader would keep an older one. The next call returns the error.
                (Some(_), Some(good)) if is_new => {
                    self.state.mark_changed();
                    return Some(Ok(good));
                }
                (Some(fault), _) => return Some(Err(fault)),
                (None, Some(good)) => return Some(Ok(good)),
                (None, None) => {}
            }
        }
    }

    /// Converts the receiver into a stream.
    pub fn into_stream(self) -> impl Stream<Item = Result<Arc<T>, Error>> + Send
    where
        T: Send + Sync,
    {
        stream::unfold(self, |mut all| async { Some((all.next().await?, all)) })
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, PartialEq, Deserialize)]
    struct Limits {
        requests: u32,
    }

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(rename_all = "lowercase")]
    enum Level {
        Debug,
    }

    #[test]
    fn json_is_parsed_and_errors_have_a_position() {
        let read = |text: &str| decode::<Limits>("/a", Format::Json, text.as_bytes());
        assert_eq!(
            read("\u{feff}{\r\n\"requests\": 7}\r\n").unwrap().requests,
            7
        );
        assert_eq!(
            read("{\n\"requests\": \"many\"}").unwrap_err().to_string(),
            "/a holds invalid data (invalid type: string \"many\", expected u32 at line 2 column 18), where JSON that \
             matches the application's type was expected"
        );
    }

    #[test]
    fn fields_that_the_program_does_not_know_stay() {
        #[derive(Serialize, Deserialize)]
        struct Host {
            name: String,
        }
        #[derive(Serialize, Deserialize)]
        struct App {
            #[serde(alias = "most")]
            limit: f32,
            first: Host,
            hosts: Vec<Host>,
            #[serde(skip_serializing_if = "Option::is_none")]
            old: Option<u32>,
        }
        let change = |held: &str| -> Value {
            let mut app: App = serde_json::from_str(held).unwrap();
            let was = serde_json::to_vec(&app).unwrap();
            app.limit = 0.1;
            app.first.name = "c".to_owned();
            app.old = None;
            let new = serde_json::to_vec(&app).unwrap();
            serde_json::from_slice(&with_unknown::<App>(held.as_bytes(), &was, new)).unwrap()
        };
        let hosts = r#"[{"name": "a", "zone": 1}, {"name": "b", "zone": 2}]"#;
        let first = r#"{"name": "a", "zone": 1}"#;
        let held = format!(
            r#"{{"limit": 3, "colour": "red", "first": {first}, "hosts": {hosts}, "old": 7}}"#
        );
        let new = serde_json::json!({
            "limit": 0.1,
            "colour": "red",
            "first": {"name": "c", "zone": 1},
            "hosts": [{"name": "a", "zone": 1}, {"name": "b", "zone": 2}],
        });
        assert_eq!(change(&held), new);
        // A document with both names for the field could not be decoded.
        let renamed = change(r#"{"most": 3, "first": {"name": "a"}, "hosts": []}"#);
        let new = serde_json::json!({"limit": 0.1, "first": {"name": "c"}, "hosts": []});
        assert_eq!(renamed, new);
    }

    #[test]
    fn plain_text_becomes_what_the_program_wants() {
        fn read<T: DeserializeOwned>(text: &str) -> Result<T, Error> {
            decode("/a", Format::Text, text.as_bytes())
        }
        assert_eq!(read::<String>("123\r\n").unwrap(), "123");
        assert_eq!(read::<u16>("8080\n").unwrap(), 8080);
        assert!(read::<bool>("true").unwrap());
        assert_eq!(read::<Level>("debug\n").unwrap(), Level::Debug);
        assert!(read::<u16>("a lot").is_err());
    }
}
