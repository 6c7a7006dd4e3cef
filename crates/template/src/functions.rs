//! The template functions: `get`, `base64`, `json`, `children`, `services` and `env`.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, PoisonError};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use minijinja::{Environment, Error, Value};
use zooid_recipes::{Instance, Node};

use crate::convert::{self, invalid};
use crate::nodes::{RenderPass, lock};

/// Returns the value for a path or name, or `None` if it does not exist.
type Function = fn(&mut RenderPass, &str) -> Result<Option<Value>, Error>;

const FUNCTIONS: [(&str, Function); 6] = [
    ("get", get),
    ("base64", base64),
    ("json", json),
    ("children", children),
    ("services", services),
    ("env", env),
];

pub(crate) fn register(environment: &mut Environment, pass: &Arc<Mutex<RenderPass>>) {
    for (name, function) in FUNCTIONS {
        let pass = pass.clone();
        // Each argument is evaluated once per pass. A call in a loop then costs no more than a variable, and every call
        // sees the same version of a node.
        let results = Mutex::new(HashMap::<String, Option<Value>>::new());
        environment.add_function(name, move |argument: &str, default: Option<Value>| {
            let mut results = results.lock().unwrap_or_else(PoisonError::into_inner);
            if !results.contains_key(argument) {
                results.insert(argument.to_owned(), function(&mut lock(&pass), argument)?);
            }
            Ok::<_, Error>(
                results[argument]
                    .clone()
                    .or(default)
                    .unwrap_or(Value::UNDEFINED),
            )
        });
    }
}

fn text(node: &Node) -> Result<String, String> {
    let text = zooid_proto::text::decode(node.data.as_deref().unwrap_or_default());
    text.map(String::from).map_err(|error| error.to_string())
}

fn get(pass: &mut RenderPass, path: &str) -> Result<Option<Value>, Error> {
    let value = pass.node(path).map(|node| text(&node).map(Value::from));
    value.transpose().map_err(|why| {
        invalid(format!(
            "{path} is not text: {why}. For binary data, use base64(PATH)"
        ))
    })
}

fn base64(pass: &mut RenderPass, path: &str) -> Result<Option<Value>, Error> {
    let encode = |node: Arc<Node>| STANDARD.encode(node.data.as_deref().unwrap_or_default());
    Ok(pass.node(path).map(encode).map(Value::from))
}

fn json(pass: &mut RenderPass, path: &str) -> Result<Option<Value>, Error> {
    let parse = |node: Arc<Node>| convert::json(&text(&node)?).map_err(|error| error.to_string());
    let value = pass.node(path).map(parse).transpose();
    value.map_err(|why: String| invalid(format!("{path} is not valid JSON: {why}")))
}

fn children(pass: &mut RenderPass, path: &str) -> Result<Option<Value>, Error> {
    let name = |path: &String| Value::from(path.rsplit('/').next().unwrap_or_default());
    Ok(pass
        .children(path)
        .map(|children| children.keys().map(name).collect()))
}

fn services(pass: &mut RenderPass, path: &str) -> Result<Option<Value>, Error> {
    let Some(children) = pass.children(path) else {
        return Ok(None);
    };
    let parse = |node: &Node| {
        Instance::from_json(text(node)?.as_bytes()).map_err(|error| error.to_string())
    };
    let mut services = Vec::new();
    for (path, node) in children {
        match parse(&node) {
            Ok(instance) if instance.is_serving() => services.push(service(instance)),
            Ok(_) => {}
            Err(why) => {
                pass.warnings
                    .insert(format!("skipping {path}: not a service instance: {why}"));
            }
        }
    }
    Ok(Some(Value::from(services)))
}

/// Returns an element of `services()`.
fn service(instance: Instance) -> Value {
    let payload = instance
        .payload
        .as_deref()
        .and_then(|it| convert::json(it).ok());
    Value::from(BTreeMap::from([
        ("uri", Value::from(instance.uri())),
        ("name", instance.name.into()),
        ("id", instance.id.into()),
        ("address", instance.address.into()),
        ("port", instance.port.into()),
        ("tls_port", instance.ssl_port.into()),
        ("payload", payload.into()),
    ]))
}

fn env(pass: &mut RenderPass, name: &str) -> Result<Option<Value>, Error> {
    match std::env::var_os(name).map(std::ffi::OsString::into_string) {
        Some(Ok(value)) => Ok(Some(Value::from(value))),
        Some(Err(_)) => Err(invalid(format!("${name} is not UTF-8"))),
        None => {
            pass.missing.insert(format!("${name}"));
            Ok(None)
        }
    }
}
