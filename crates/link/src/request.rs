//! Sends one request of the data API to the first member that answers it.

use std::time::Duration;

use anyhow::bail;
use reqwest::Method;
use serde::de::DeserializeOwned;

use crate::http::{Failure, cause, origin};
use crate::stream::{SourceEndpoints, address};

/// The request itself may take long, so a quick one comes first to skip a member that hangs.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// Gets the JSON of a route. Each member has `timeout` to respond.
///
/// # Errors
/// A member rejects the request, or none serves it. The message names the members.
pub async fn get_json<T: DeserializeOwned>(
    members: &SourceEndpoints,
    (route, parameters): (&str, &[(&str, String)]),
    timeout: Duration,
) -> anyhow::Result<T> {
    let urls = members.servers.iter().map(|server| address(server));
    let urls: Vec<_> = urls.collect::<Result<_, _>>()?;
    let client = members.api_client_with(&urls, timeout)?;
    let mut failures = Vec::new();
    for mut url in urls {
        let member = origin(&url);
        url.set_path("/livez");
        let probe = client.send(Method::GET, url.clone(), |request| request);
        if tokio::time::timeout(PROBE_TIMEOUT, probe).await.is_err() {
            failures.push(format!("{member}: no response within {PROBE_TIMEOUT:?}"));
            continue;
        }
        url.set_path(route);
        url.query_pairs_mut().extend_pairs(parameters);
        let failure = match client.send(Method::GET, url, |request| request).await {
            Ok(response) => match response.bytes().await {
                Ok(body) => match serde_json::from_slice(&body) {
                    Ok(value) => return Ok(value),
                    Err(error) => format!("malformed response: {error}"),
                },
                Err(error) => cause(&error),
            },
            Err(Failure::Rejected(_, detail) | Failure::Diverged(detail)) => {
                bail!("{member}: {detail}")
            }
            Err(Failure::Unavailable(why) | Failure::NoApi(why)) => why,
        };
        failures.push(format!("{member}: {failure}"));
    }
    bail!("no member served the request: {}", failures.join("; "))
}
