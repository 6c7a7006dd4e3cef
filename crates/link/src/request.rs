//! Sends one request of the data API to the first member that answers it.

use std::time::Duration;

use anyhow::bail;
use reqwest::{Method, StatusCode};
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
    request: (&str, &[(&str, String)]),
    timeout: Duration,
) -> anyhow::Result<T> {
    Ok(
        get_json_from_others(members, &[], request, timeout, |_| Ok(()))
            .await?
            .1,
    )
}

/// Like [`get_json`], but skips the members with some indexes, and those whose answer fails `check`. Also returns the
/// index of the one that answered.
///
/// # Errors
/// See [`get_json`].
pub async fn get_json_from_others<T: DeserializeOwned>(
    members: &SourceEndpoints,
    skipped: &[usize],
    (route, parameters): (&str, &[(&str, String)]),
    timeout: Duration,
    check: impl Fn(&T) -> Result<(), &'static str>,
) -> anyhow::Result<(usize, T)> {
    let urls = members.servers.iter().map(|server| address(server));
    let urls: Vec<_> = urls.collect::<Result<_, _>>()?;
    let client = members.api_client_with(&urls, timeout)?;
    let (mut failures, mut rejections) = (Vec::new(), Vec::<(String, String)>::new());
    for (index, mut url) in urls
        .into_iter()
        .enumerate()
        .filter(|(index, _)| !skipped.contains(index))
    {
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
                    Ok(value) => match check(&value) {
                        Ok(()) => return Ok((index, value)),
                        Err(why) => why.to_owned(),
                    },
                    Err(error) => format!("malformed response: {error}"),
                },
                Err(error) => cause(&error),
            },
            // Another member may have kept more of the past, or run a newer release.
            Err(Failure::Rejected(StatusCode::NOT_FOUND | StatusCode::BAD_REQUEST, detail)) => {
                if rejections.iter().all(|(_, known)| *known != detail) {
                    rejections.push((member, detail));
                }
                continue;
            }
            Err(Failure::Rejected(_, detail) | Failure::Diverged(detail)) => {
                bail!("{member}: {detail}")
            }
            Err(Failure::Unavailable(why) | Failure::NoApi(why)) => why,
        };
        failures.push(format!("{member}: {failure}"));
    }
    if !rejections.is_empty() {
        let rejections = rejections
            .iter()
            .map(|(member, detail)| format!("{member}: {detail}"));
        bail!("{}", Vec::from_iter(rejections.chain(failures)).join("; "));
    }
    bail!("no member served the request: {}", failures.join("; "))
}
