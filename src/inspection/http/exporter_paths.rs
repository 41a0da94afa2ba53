//! The paths that scrapers and probes use on the port of an exporter that kraftd replaces.
//!
//! An agent of version 0 serves its metrics at every path. Version 1 serves them below `/metrics`
//! or a configured path, and responds with status 200 elsewhere. Both have `/-/healthy`.

use hyper::header::{ACCEPT, AUTHORIZATION};
use hyper::http::request::Parts;

use super::settings::Level;

/// The beginnings of the paths that only kraftd has.
const OWN_PREFIXES: [&str; 4] = ["/api/", "/page/", "/livez", "/readyz"];

/// Maps a request for one of the exporter's paths to a route of kraftd. That is always `/metrics`
/// or `/livez`, so no client can read more than it could from the exporter. `anonymous` is the
/// level that this client may read without a password.
pub(super) fn route(request: &Parts, anonymous: Level) -> Option<&'static str> {
    match request.uri.path() {
        "/" => is_scrape(request, anonymous).then_some("/metrics"),
        path if path.starts_with("/-/healthy") => Some("/livez"),
        path if OWN_PREFIXES.iter().any(|own| path.starts_with(own)) => None,
        _ => Some("/metrics"),
    }
}

/// Whether a request for `/` wants the metrics, and not the status page.
fn is_scrape(request: &Parts, anonymous: Level) -> bool {
    let accepted = request.headers.get(ACCEPT);
    let accepted = accepted.and_then(|types| types.to_str().ok());
    let accepts = |media_type| accepted.is_some_and(|types| types.contains(media_type));

    // A browser gets the page, or the reason why it does not.
    if accepts("text/html") || request.uri.query().is_some() {
        return false;
    }

    // The page's script and curl accept anything, and keep the page if they may read it.
    let may_read_page = anonymous == Level::All || request.headers.contains_key(AUTHORIZATION);
    !may_read_page || accepts("text/plain") || accepts("openmetrics")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_clients_of_the_exporter_get_another_route() {
        use Level::{All, Metrics};
        let metrics = Some("/metrics");
        for (path, header, anonymous, expected) in [
            ("/", ("accept", "*/*"), Metrics, metrics),
            ("/", ("accept", "text/plain;version=0.0.4"), All, metrics),
            ("/", ("accept", "*/*"), All, None),
            ("/", ("accept", "text/html,*/*"), Metrics, None),
            ("/", ("authorization", "Basic YTpi"), Metrics, None),
            ("/?view=topics", ("accept", "*/*"), Metrics, None),
            ("/metrics/", ("accept", "*/*"), Metrics, metrics),
            ("/prometheus", ("accept", "*/*"), Metrics, metrics),
            ("/-/healthy", ("accept", "*/*"), Metrics, Some("/livez")),
            ("/api/v1/status", ("accept", "*/*"), Metrics, None),
            ("/readyz", ("accept", "*/*"), Metrics, None),
        ] {
            let request = hyper::Request::get(path).header(header.0, header.1);
            let (request, ()) = request.body(()).unwrap().into_parts();
            assert_eq!(route(&request, anonymous), expected, "{path} {header:?}");
        }
    }
}
