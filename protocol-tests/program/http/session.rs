//! The session that the link with the token opens. Browsers send cookies to all ports of a host.

use super::client::Reply;
use super::*;

const PRIVATE_ROUTES: [&str; 3] = ["", "page/events", "api/v1/image/acls"];

/// A node that requires its token, a client without it, and the token.
fn start_with_token() -> (Kraftd, Client, String) {
    let (client, line) = Client::new("");
    let kraftd = Kraftd::start(&[&line, AUTHORIZER, SUPER_USERS]);
    client.await_text("/readyz", READY);
    let token = std::fs::read_to_string(kraftd.node.path("kraftd-http-token")).unwrap();
    (kraftd, client, token.trim().to_owned())
}

fn header<'a>(reply: &'a Reply, name: &str) -> Option<&'a str> {
    let mut lines = reply.head.lines();
    lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

/// A browser with the rules of RFC 6265, in which the port plays no part.
#[derive(Default)]
pub(super) struct Browser {
    /// The path that a proxy adds for the browser, and removes for the node.
    prefix: &'static str,
    /// The folder of the page that is shown, with its last `/`.
    folder: String,
    pub(super) query: String,
    cookies: Vec<Cookie>,
}

struct Cookie {
    folder: String,
    pair: String,
}

impl Browser {
    /// Opens a page, and follows its redirects.
    pub(super) fn open(&mut self, client: &Client, link: &str) -> Reply {
        let (folder, query) = link.split_once('?').unwrap();
        self.folder = folder.to_owned();
        self.query = query.to_owned();

        let reply = self.get(client, &format!("?{query}"));
        assert_eq!(header(&reply, "referrer-policy"), Some("no-referrer"));
        if let Some(line) = header(&reply, "set-cookie") {
            let (pair, attributes) = line.split_once("; ").unwrap();
            assert_eq!(attributes, "HttpOnly; SameSite=Lax");
            self.cookies.push(Cookie {
                folder: folder.to_owned(),
                pair: pair.to_owned(),
            });
        }

        let Some(mut target) = header(&reply, "location") else {
            return reply;
        };
        let mut folder = folder;
        while let Some(rest) = target.strip_prefix("../") {
            folder = folder[..folder.len() - 1].trim_end_matches(|letter| letter != '/');
            target = rest;
        }
        self.open(client, &format!("{folder}{target}"))
    }

    /// Requests a URL that is relative to the page.
    fn get(&self, client: &Client, url: &str) -> Reply {
        let path = format!("{}{url}", self.folder);
        let client = client.with(&self.cookie_header(&path));
        client.get(path.strip_prefix(self.prefix).unwrap())
    }

    /// The header that any port of the host receives with a request for `path`.
    fn cookie_header(&self, path: &str) -> String {
        let is_sent = |cookie: &&Cookie| path.starts_with(&cookie.folder);
        let sent = self.cookies.iter().filter(is_sent);
        let pairs = Vec::from_iter(sent.map(|cookie| &*cookie.pair));
        format!("Cookie: {}", pairs.join("; "))
    }
}

/// The status of a request, without waiting for the end of a stream.
fn status(client: &Client, path: &str) -> u16 {
    client.open("GET", path).0[9..12].parse().unwrap()
}

#[test]
fn nothing_that_another_port_receives_opens_the_page() {
    let (_kraftd, client, token) = start_with_token();
    let mut browser = Browser::default();
    let page = browser.open(&client, &format!("/?token={token}"));
    page.assert(200, "verdict");

    // The other page makes the browser request each path that a stranger can find or guess.
    let mut paths = Vec::from_iter(PRIVATE_ROUTES.map(|route| format!("/{route}")));
    let guesses = "/?token=wrong /session /session/ /session// /session/a/ /session/a/?token=wrong \
        /session/a/api/v1/status /metrics /livez /readyz /page/script.js /nothing";
    paths.extend(guesses.split_whitespace().map(str::to_owned));

    let id = browser.folder.split('/').nth(2).unwrap();
    for path in &paths {
        let public = format!("{:?}", client.get(path));
        assert!(!public.contains(id), "{public}");

        let replay = client.with(&browser.cookie_header(path));
        for route in PRIVATE_ROUTES {
            assert_eq!(status(&replay, &format!("/{route}")), 401, "{path}");
        }
        assert_eq!(browser.cookie_header(path), "Cookie: ");
    }

    // Neither the address nor the cookie is a key alone, and neither is the token.
    let cookie = browser.cookie_header(&browser.folder);
    let with_cookie = client.with(&cookie);
    for route in PRIVATE_ROUTES {
        let own = format!("{}{route}", browser.folder);
        assert_eq!(status(&with_cookie, &own), 200);
        assert_eq!(status(&client, &own), 401);
        assert_eq!(status(&with_cookie, &format!("/{route}")), 401);
        assert_eq!(status(&with_cookie, &format!("/session/a/{route}")), 401);
    }
    let (_, value) = cookie.split_once('=').unwrap();
    for secret in [id, value] {
        let bearer = client.with(&format!("Authorization: Bearer {secret}"));
        assert_eq!(status(&bearer, "/"), 401);
    }
    let id_as_cookie = client.with(&cookie.replace(value, id));
    assert_eq!(status(&id_as_cookie, &browser.folder), 401);
}

#[test]
fn session_works_behind_a_proxy_and_lasts_as_long_as_the_token() {
    let (mut kraftd, client, token) = start_with_token();
    let mut browser = Browser {
        prefix: "/kafka",
        ..Browser::default()
    };

    // The address of an earlier session leads to the current one.
    for folder in ["/kafka/", "/kafka/session/earlier/"] {
        let page = browser.open(&client, &format!("{folder}?token={token}&view=topics"));
        page.assert(200, "verdict");
        assert_eq!(browser.query, "view=topics");
        for url in ["page/script.js", "metrics", "api/v1/status"] {
            browser.get(&client, url).assert(200, "");
        }
    }

    for expected in [200, 401] {
        let node = kraftd.stop();
        if expected == 401 {
            std::fs::remove_file(node.path("kraftd-http-token")).unwrap();
        }
        kraftd = Kraftd::start_until(node, "require the token");
        client.await_text("/readyz", READY);
        browser.get(&client, "").assert(expected, "");
    }
}

#[test]
fn cookie_with_the_token_is_rejected_and_deleted() {
    let (_kraftd, client, token) = start_with_token();
    let name = format!("kraftd-{}", &token[..6]);
    let old = client.with(&format!("Cookie: a=é; {name}={token}; b=c"));

    for (path, expected) in [("/", 401), (&format!("/?token={token}"), 303)] {
        let reply = old.get(path);
        assert_eq!(reply.status, expected);
        let expiry = format!("{name}=; Max-Age=0");
        assert_eq!(header(&reply, "set-cookie"), Some(&*expiry));
    }

    let of_another_node = client.with("Cookie: kraftd-abcdef=abcdefgh").get("/");
    assert_eq!(header(&of_another_node, "set-cookie"), None);
}

#[test]
fn foreign_cookies_disturb_nothing() {
    let (_kraftd, client, token) = start_with_token();
    let mut browser = Browser::default();
    browser.open(&client, &format!("/?token={token}"));
    let own = &browser.cookies[0].pair;

    let full_jar = vec![format!("a={}", "a".repeat(4095)); 179].join("; ");
    for foreign in ["a=é", "=; ;;\"", "a", "kraftd-session=a", &full_jar] {
        let both = client.with(&format!("Cookie: {foreign}; {own}; {foreign:.20}"));
        both.get(&browser.folder).assert(200, "verdict");
        let alone = client.with(&format!("Cookie: {foreign}"));
        alone.get(&browser.folder).assert(401, "");
    }
}
