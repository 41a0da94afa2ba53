//! The routes: checks a request and passes it to its workers.

use std::convert::identity;
use std::io::Write;
use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use hyper::header::SET_COOKIE;
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use kraftd_core::controller::security::authorize::AuthorizerRules;
use kraftd_core::raft::RoleName;
use kraftd_core::types::{Offset, quote};
use kraftd_diagnosis::QuorumView;
use kraftd_diagnosis::stop::{Answer, Reply};
use percent_encoding::percent_decode_str;
use tokio::time::timeout;

use super::access::{Access, Client, check_site};
use super::facts::Facts;
use super::query::Query;
use super::reader::{Metadata, Reader};
use super::response::{self, Error, Response};
use super::session::{self, Session};
use super::settings::{LISTENER, Level};
use super::token::TOKEN_PARAMETER;
use super::workers::Workers;
use super::{api, can_stop, document, events, exporter_paths, metrics, page, permission};
use crate::inspection::source::point::{parse_after, parse_at, parse_from};
use crate::inspection::tree::json;

/// The maximum length of a selector. The search for similar names takes time for each of its bytes.
const SELECTOR_BYTES_MAX: usize = 1024;

/// How long a page waits for the history in the log. That of a large cluster can take much longer,
/// and the rest of the page must not wait for it.
const HISTORY_WAIT: Duration = Duration::from_secs(2);
const LARGE_HISTORY_WAIT: Duration = Duration::from_millis(400);

/// The routes whose documents have offsets of the metadata log, so that they need that log.
const LOG_ROUTES: [&str; 3] = ["/api/v1/changes", "/api/v1/diff", "/api/v1/image"];
const NEEDS_LOG: &str = "This route needs the metadata log, which only the controllers serve.";

const LOADING: &str = "it is loading its snapshot and metadata log";
const HIDDEN: &str = "it is waiting for the cluster; its server log has the details";

/// What all connections share.
pub(super) struct Service {
    pub(super) access: Access,
    /// The reader of the node's metadata; set once the node is loaded.
    pub(super) reader: ArcSwapOption<Reader>,
    /// The reader of the brokers' view; set while the node cannot follow the log, and has such a
    /// view.
    pub(super) substitute: ArcSwapOption<Reader>,
    /// Why an observer has no metadata yet, without a full stop.
    pub(super) obstacle: ArcSwapOption<String>,
    monitoring: Workers,
    pages: Workers,
    images: Workers,
    downloads: Workers,
    /// The workers for all requests with an offset or time: each holds whole images until it ends.
    replays: Workers,
    topic_histories: Workers,
}

impl Service {
    pub(super) fn new(access: Access) -> Self {
        Self {
            access,
            reader: ArcSwapOption::empty(),
            substitute: ArcSwapOption::empty(),
            obstacle: ArcSwapOption::empty(),
            monitoring: Workers::new(1),
            pages: Workers::new(1),
            images: Workers::new(1),
            downloads: Workers::new(2),
            replays: Workers::new(1),
            topic_histories: Workers::new(1),
        }
    }

    pub(super) async fn respond(&self, request: &Parts, client: &Client) -> Response {
        let path = self.session_route(request);
        let path = path.or_else(|| self.exporter_route(request));
        let path = path.unwrap_or_else(|| request.uri.path());

        let headers = &request.headers;
        let is_stream = matches!(path, "/api/v1/changes" | "/page/events");
        let mut response = match self.admit(path, request, client).await {
            Ok(response) => response,
            Err(error) if is_stream && events::must_retry(&error, headers) => events::retry(&error),
            Err(error) if path == "/" => page::failure(&error),
            Err(error) => error.response(),
        };

        if let Some(token) = &self.access.token
            && let Some(expiry) = session::expire_token_cookie(token, headers)
        {
            response.headers_mut().append(SET_COOKIE, expiry);
        }
        response
    }

    /// The route of a request below the path of a session. Only a node with a token has such paths.
    fn session_route<'a>(&self, request: &'a Parts) -> Option<&'a str> {
        self.access.token.as_ref()?;
        session::split(request.uri.path()).map(|(_, route)| route)
    }

    /// The route of kraftd that serves this request, if this node has taken over a metrics
    /// exporter's port and the request is for one of its paths.
    fn exporter_route(&self, request: &Parts) -> Option<&'static str> {
        if !self.access.settings.is_of_exporter || self.session_route(request).is_some() {
            return None;
        }
        let level = self.access.level_without_password(request);
        exporter_paths::route(request, level)
    }

    /// Why the node is not ready yet. No password can be checked yet, so only a client that needs
    /// none learns addresses and errors.
    fn why_starting(&self, request: &Parts) -> String {
        let obstacle = self.obstacle.load();
        let level = self.access.level_without_password(request);
        match obstacle.as_deref() {
            None => format!("This node is starting: {LOADING}."),
            Some(why) if level == Level::All => format!("This node is starting. {why}."),
            Some(_) => format!("This node is starting: {HIDDEN}."),
        }
    }

    async fn admit(&self, path: &str, request: &Parts, client: &Client) -> Result<Response, Error> {
        // Scrapers and an exporter's probes use names that the node cannot know, such as those of
        // services. On loopback, another name is more likely that of a foreign web page.
        let settings = &self.access.settings;
        let is_for_scrapers = settings.is_of_exporter || !settings.address.is_loopback;
        let is_open = is_for_scrapers && settings.anonymous >= Level::Metrics;
        let is_scrape = path == "/metrics" || self.exporter_route(request).is_some();
        if !(is_open && is_scrape) {
            self.access.check_host(&request.headers)?;
        }
        check_site(&request.headers)?;
        if !matches!(request.method, Method::GET | Method::HEAD) {
            let message = "Only GET and HEAD are supported: the HTTP API is read-only.";
            return Err(Error::new(StatusCode::METHOD_NOT_ALLOWED, message));
        }

        // Assets have no data, and the page that reports a failure needs them.
        if let Some(asset) = page::asset(path) {
            return Ok(asset);
        }
        if path == "/"
            && let Some(redirect) = self.redeem_link(request)
        {
            return redirect;
        }

        // The core thread publishes the first status.
        let own = self.reader.load_full();
        let own = own.filter(|own| own.live.status().role != RoleName::Unreported);
        let substitute = self.substitute.load_full();
        let reader = substitute.as_ref().or(own.as_ref());
        let why_starting = || self.why_starting(request);
        let level = match path {
            "/livez" => return Ok(api::live(reader.map(Arc::as_ref))),
            "/readyz" => return Ok(api::ready(reader.map(Arc::as_ref), why_starting())),
            "/metrics" => Level::Metrics,
            _ => Level::All,
        };
        let reader = reader.ok_or_else(|| Error::unavailable(why_starting()))?;

        // Only the log has the SCRAM users, so the node's own reader authenticates if it can.
        let is_usable =
            |own: &&Arc<Reader>| substitute.is_none() || own.live.published().is_current;
        let own = own.as_ref().filter(is_usable);
        let authenticator = own.unwrap_or(reader);
        let published = authenticator.live.published();
        let rules = self.rules(authenticator);
        self.access
            .check(level, request, client, published, rules.as_ref())
            .await?;
        client.is_admitted.store(true, Relaxed);

        let needs_log = LOG_ROUTES.iter().any(|route| path.starts_with(route));
        let reader = if needs_log {
            own.ok_or_else(|| Error::unavailable(NEEDS_LOG))?
        } else {
            reader
        };
        self.route(path, request, Arc::clone(reader)).await
    }

    /// Exchanges the token of a link for a session, so that it is in no later URL. Returns `None`
    /// for any other request.
    fn redeem_link(&self, request: &Parts) -> Option<Result<Response, Error>> {
        let token = self.access.token.as_ref()?;
        let known = [&page::PARAMETERS[..], &[TOKEN_PARAMETER]].concat();
        let query = Query::parse_known(request.uri.query(), &known).ok()?;
        if !token.matches(query.get(TOKEN_PARAMETER)?.as_bytes()) {
            return Some(Err(self.access.unauthorized()));
        }

        Some(Ok(Session::of(token).enter(request.uri.path(), &query)))
    }

    fn rules(&self, reader: &Reader) -> Option<AuthorizerRules> {
        let status = reader.live.status();
        let assumed = status
            .is_observer
            .then_some(&self.access.settings.assumed_rules);
        let mut rules = reader.settings.authorizer.as_ref().or(assumed)?.clone();
        // The brokers may have hidden their ACLs.
        rules.allow_everyone_if_no_acl_found &= status.broker_access_state.is_none();
        Some(rules)
    }

    async fn route(
        &self,
        path: &str,
        request: &Parts,
        reader: Arc<Reader>,
    ) -> Result<Response, Error> {
        let query = |known| Query::parse(request.uri.query(), known);
        let live = Arc::clone(&reader.live);
        let facts = self.facts(&reader);

        match path {
            "/" => self.page(reader, request).await,
            "/page/events" => Ok(events::refreshes(live)),
            "/metrics" => {
                let rule_file = self.access.settings.rule_file.clone();
                let work = move || metrics::respond(&facts(reader.now()), rule_file.as_deref());
                self.monitoring.run(work).await
            }
            "/api/v1/status" => {
                let query = query(&["topic", "broker", "all"])?;
                // Only the plain request is cached.
                let first = query.pairs().next();
                let workers = first.map_or(&self.monitoring, |_| &self.images);
                let downloads = self.downloads.clone();
                reader.older_history.request().await;
                let work = move || api::status(&facts(reader.now()), &live, &query, &downloads);
                workers.run(work).await?
            }
            "/api/v1/access" => {
                let query = query(&permission::PARAMETERS)?;
                let work = move || {
                    let answer =
                        permission::answer(&facts(reader.now()), &reader.settings, &query)?;
                    Ok(response::json(StatusCode::OK, &answer.json()))
                };
                self.images.run(work).await?
            }
            "/api/v1/can-stop" => {
                let query = query(&can_stop::PARAMETERS)?;
                let downloads = self.downloads.clone();
                let respond = move |answer| can_stop::respond(answer, &downloads);
                self.can_stop(&reader, &query, respond).await?
            }
            "/api/v1/quorum" => {
                query(&[])?;
                Ok(response::json(StatusCode::OK, &api::quorum(&live.status())))
            }
            "/api/v1/changes" => {
                let mut query = query(&["after"])?;
                if let Some(id) = request.headers.get("last-event-id") {
                    query = query.with("after", String::from_utf8_lossy(id.as_bytes()));
                }
                let after = query.read("after", parse_after)?;
                if after.is_none() && !live.published().is_current {
                    let message = "This node has not caught up yet; try again, or give an offset \
                        in the parameter 'after'.";
                    return Err(Error::unavailable(message));
                }
                if after.is_some() {
                    reader.older_history.request().await;
                }
                Ok(events::changes(live, after))
            }
            "/api/v1/diff" => self.diff(reader, &query(&["from", "to"])?).await,
            path => match format!("{path}/").strip_prefix("/api/v1/image/") {
                Some(selector) => self.image(reader, selector, &query(&["at"])?).await,
                None => Err(Error::not_found(format!(
                    "No route '{}'; there are /, /livez, /readyz, /metrics, and below /api/v1: \
                     status, access, can-stop, quorum, image, diff, changes.",
                    quote(path)
                ))),
            },
        }
    }

    async fn page(&self, reader: Arc<Reader>, request: &Parts) -> Result<Response, Error> {
        if reader.live.status().log_end == Offset::ZERO && self.obstacle.load().is_some() {
            return Err(Error::unavailable(self.why_starting(request)));
        }
        let query = Query::parse_known(request.uri.query(), &page::PARAMETERS)?;

        // What is not read in time appears with a later refresh.
        let wait = if reader.is_large() {
            LARGE_HISTORY_WAIT
        } else {
            HISTORY_WAIT
        };
        let _ = timeout(wait, self.read_history(&reader, page::topic_of(&query))).await;

        // The page explains a question that has no answer.
        let stop_answer = match page::stop_question(&query) {
            Some(question) => self.can_stop(&reader, &question, identity).await.ok(),
            None => None,
        };

        let workers = if page::is_slow(&reader, &query) {
            &self.replays
        } else {
            &self.pages
        };
        let name = self.access.settings.cluster_name.clone();
        let facts = self.facts(&reader);
        let work = move || page::respond(&reader, name.as_deref(), &query, stop_answer, facts);
        workers.run(work).await
    }

    /// Reads what a page needs of the log. The reading continues if the future is dropped.
    async fn read_history(&self, reader: &Arc<Reader>, topic: Option<&str>) {
        // In a large cluster, the older history would use up the time for the topic.
        let older_history = reader.older_history.request();
        let topic_history = async {
            let live = &reader.live;
            let has_log = live.status().broker_access_state.is_none();
            if has_log
                && let Some(topic) = topic
                && reader.topic_histories.needs_read(topic, live.recent())
            {
                let (reader, topic) = (Arc::clone(reader), topic.to_owned());
                let work = move || reader.read_topic_history(&topic);
                let _ = self.topic_histories.run(work).await;
            }
        };
        tokio::join!(older_history, topic_history);
    }

    /// A function that adds the state of the node, at the time of its call, to metadata.
    fn facts(&self, reader: &Arc<Reader>) -> impl FnOnce(Metadata) -> Facts + use<> {
        let own = self.access.settings.tls().map(|tls| (LISTENER, tls));
        let listeners = self.access.security.tls().chain(own);
        let ends = listeners.filter_map(|(name, tls)| Some((name.to_owned(), tls.expiry()?)));
        let certificates = Vec::from_iter(ends);
        let reader = Arc::clone(reader);
        let acceptance = Arc::clone(&self.access.settings.acceptance);

        move |metadata| {
            let (status, now) = reader.live.status_now();
            let mut seen = reader.observe(metadata, &status, now);
            if let Some(node) = &mut seen.cluster.local_node {
                // The status lacks the certificate of HTTP.
                let overdue = certificates
                    .iter()
                    .filter(|(_, expiry)| expiry.is_overdue(now));
                let ends = overdue.map(|(name, expiry)| (name.clone(), expiry.end));
                node.expiring_certificates = ends.collect();
            }
            Facts {
                seen,
                acceptance,
                status,
                certificates,
            }
        }
    }

    /// Passes the answer of `can-stop` to `finish`, on a worker. If the answer is yes, it is
    /// computed again after a fresh proof that the other nodes are alive.
    async fn can_stop<T: Send + 'static>(
        &self,
        reader: &Arc<Reader>,
        query: &Query,
        finish: impl FnOnce(Answer) -> T + Clone + Send + Sync + 'static,
    ) -> Result<T, Error> {
        // Each answer is built and consumed on the worker, so a request that waits for the proof
        // keeps none in memory.
        let respond = |proven: Option<QuorumView>| {
            let facts = self.facts(reader);
            let reader = Arc::clone(reader);
            let query = query.clone();
            let finish = finish.clone();
            self.images.run(move || {
                let mut facts = facts(reader.now());
                let is_proven = proven.is_some();
                facts.seen.cluster.quorum = proven.unwrap_or(facts.seen.cluster.quorum);
                let answer = can_stop::answer(&facts, &query)?;
                Ok::<_, Error>(if answer.reply == Reply::Yes && !is_proven {
                    Continue(answer.stops_voter(&facts.seen.cluster.quorum))
                } else {
                    Break(finish(answer))
                })
            })
        };

        let start = tokio::time::Instant::now();
        let proven = match respond(None).await?? {
            Break(result) => return Ok(result),
            Continue(stops_voter) => can_stop::prove(&reader.live, start, stops_voter).await,
        };
        Ok((respond(Some(proven)).await??.break_value()).expect("a proven answer is final"))
    }

    async fn image(
        &self,
        reader: Arc<Reader>,
        selector: &str,
        query: &Query,
    ) -> Result<Response, Error> {
        let selector = String::from(percent_decode_str(selector).decode_utf8_lossy());
        if selector.len() > SELECTOR_BYTES_MAX {
            let message = format!("The selector is longer than {SELECTOR_BYTES_MAX} bytes.");
            return Err(Error::invalid(message));
        }

        let at = query.read("at", parse_at)?;
        let downloads = self.downloads.clone();
        let work = move || {
            let metadata = reader.at(at)?;
            // An unknown selector must fail before the response begins.
            metadata.view().find(&selector).map_err(Error::not_found)?;

            let offset = metadata.provenance.offset;
            let response = document::respond(&downloads, move |out| {
                let view = metadata.view();
                let (_, node) = view.find(&selector).expect("it was found above");
                json::of(view, node).write_line(out)
            });
            Ok(document::up_to(offset, response?))
        };
        at.map_or(&self.images, |_| &self.replays).run(work).await?
    }

    async fn diff(&self, reader: Arc<Reader>, query: &Query) -> Result<Response, Error> {
        let from = query.read("from", parse_from)?;
        let to = query.read("to", parse_at)?;
        from.ok_or_else(|| Error::invalid("'from' is missing: give an offset or a time."))?;

        let downloads = self.downloads.clone();
        let work = move || {
            let before = reader.at(from)?;
            let after = reader.at(to)?;
            let offset = after.provenance.offset;
            let write = move |out: &mut dyn Write| before.changes_to(&after).write_json(out);
            let response = document::respond(&downloads, write)?;
            Ok(document::up_to(offset, response))
        };
        self.replays.run(work).await?
    }
}
