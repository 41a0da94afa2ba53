//! The search and the filters of the page.

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kraftd_core::types::SplitMix;
use kraftd_core::types::format::number;

use super::page::shows;
use super::page_answers::{configure, encode, rows};
use super::*;

const DENY: i8 = 2;
const ALLOW: i8 = 3;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const PRODUCER_RATE: &str = "producer_byte_rate";

fn start_with_broker() -> (Kraftd, Client) {
    let (kraftd, client) = start(&[AUTHORIZER, SUPER_USERS].join("\n"));
    add_broker(&kraftd, "a");
    (kraftd, client)
}

/// An ACL about reading a topic from any host.
fn acl(principal: &str, permission: i8, pattern: i8, topic: &str) -> AclCreation {
    AclCreation::default()
        .with_resource_type(2)
        .with_resource_name(topic.to_owned().into())
        .with_resource_pattern_type(pattern)
        .with_principal(principal.to_owned().into())
        .with_host("*".into())
        .with_operation(3)
        .with_permission_type(permission)
}

fn add_acls(kraftd: &Kraftd, acls: impl IntoIterator<Item = AclCreation>) {
    let request = m::CreateAclsRequest::default().with_creations(acls.into_iter().collect());
    let results = kraftd.call(3, &request).results;
    assert!(results.iter().all(|it| it.error_code == 0), "{results:?}");
}

fn set_quota(kraftd: &Kraftd, user: &str, key: &'static str, value: u32) {
    let entity = EntityData::default()
        .with_entity_type("user".into())
        .with_entity_name(Some(user.to_owned().into()));
    let rate = OpData::default()
        .with_key(key.into())
        .with_value(value.into());
    let entry = EntryData::default()
        .with_entity(vec![entity])
        .with_ops(vec![rate]);

    let request = m::AlterClientQuotasRequest::default().with_entries(vec![entry]);
    assert_eq!(kraftd.call(1, &request).entries[0].error_code, 0);
}

/// Waits until the page has all changes so far.
fn catch_up(kraftd: &Kraftd, client: &Client) {
    create(kraftd, ["last"]);
    client.await_text("/?view=changes", ">last</a> created");
}

/// The rows that a term finds in a view, each as one text.
fn found(client: &Client, view: &str, term: &str) -> Vec<String> {
    let rows = rows(client, &format!("view={view}&q={}", encode(term)));
    rows.iter().map(|cells| cells.join("|")).collect()
}

#[track_caller]
fn search_shows(client: &Client, term: &str, parts: &[&str]) {
    shows(client, &format!("view=search&q={}", encode(term)), parts);
}

#[test]
fn config_is_found_as_key_and_value_wherever_a_topic_has_it() {
    let (kraftd, client) = start_with_broker();
    let topics = ["a", "b", "c"];
    create(&kraftd, topics);
    configure(&kraftd, &topics, "unclean.leader.election.enable", "true");
    configure(&kraftd, &topics[1..], "cleanup.policy", "compact");
    configure(&kraftd, &topics[1..], "segment.bytes", "104857600");
    catch_up(&kraftd, &client);

    let unclean = "unclean.leader.election.enable=true";
    search_shows(&client, unclean, &["Topics3", "Configs3", "Changes3"]);
    search_shows(&client, "segment.bytes=104857600", &["Topics2", "Configs2"]);
    assert_eq!(found(&client, "configs", unclean).len(), 3);

    // Each row shows the config for which it is listed.
    let rows = found(&client, "topics", unclean);
    assert!(rows.iter().all(|row| row.contains(unclean)), "{rows:?}");

    // Among several words, a number or a very short word must be a whole value.
    for (term, count) in [
        ("B segment.bytes", 1),
        ("c\tcompact", 1),
        ("b segment", 1),
        ("segment.bytes = 104857600", 2),
        ("segment 1048", 0),
        ("se bytes", 0),
    ] {
        assert_eq!(found(&client, "configs", term).len(), count, "{term}");
    }
}

#[test]
fn exact_name_comes_first_in_any_letter_case() {
    let (kraftd, client) = start_with_broker();
    let others = Vec::from_iter((1..=9).map(|version| format!("audit.invoices.v{version}")));
    create(&kraftd, &others);
    create(&kraftd, ["invoices", "Orders", "orders", "payments"]);
    create(&kraftd, ["old.payments"]);
    configure(&kraftd, &others, "retention.ms", "60000");
    configure(&kraftd, &["invoices"], "retention.ms", "60000");
    let denials = others.iter().map(|name| acl("User:a", DENY, LITERAL, name));
    add_acls(&kraftd, denials);
    add_acls(&kraftd, [acl("User:b", ALLOW, LITERAL, "invoices")]);
    add_acls(&kraftd, [acl("User:c", DENY, PREFIXED, "secret-")]);
    catch_up(&kraftd, &client);

    for (view, term, first) in [
        ("search", "Invoices", "invoices|"),
        ("topics", "INVOICES", "invoices|"),
        ("configs", "Invoices", "topic|invoices|"),
        ("acls", "Invoices", "User:b ALLOW"),
        ("broker&name=7", "Invoices", "invoices-0|"),
        ("broker&name=7", "PAYMENTS-1", "payments-1|"),
        ("topic&name=payments", "PAYMENTS-1", "1|"),
        ("search", "PAYMENTS-1", "payments-1|"),
        ("search", "SECRET-new", "User:c DENY"),
        ("topics", "Orders", "Orders|"),
        ("topics", "orders", "orders|"),
    ] {
        let rows = found(&client, view, term);
        assert!(rows[0].starts_with(first), "{view}, {term}: {rows:?}");
    }
    assert_eq!(found(&client, "changes", "user:b read").len(), 1);
}

#[test]
fn stored_value_finds_the_row_that_shows_it_in_another_form() {
    let (kraftd, client) = start_with_broker();
    create(&kraftd, ["orders"]);
    configure(&kraftd, &["orders"], "retention.ms", "604800000");
    configure(&kraftd, &["orders"], "retention.ms", "3600000");
    set_quota(&kraftd, "alice", PRODUCER_RATE, 1_048_576);
    catch_up(&kraftd, &client);

    search_shows(&client, "3600000", &["7 d -> 1 h"]);
    search_shows(&client, "1048576", &["Quotas1", "1,048,576"]);
    search_shows(&client, "1048576.0", &["Quotas1", "Changes1"]);
    search_shows(&client, "User:alice", &["Quotas1", "Changes1"]);
    search_shows(&client, "metadata.version", &["Features1", "Changes1"]);
    assert_eq!(found(&client, "diff&at=0", "retention.ms=3600000").len(), 1);
}

#[test]
fn search_finds_exactly_the_acls_that_apply_to_a_found_topic() {
    let (kraftd, client) = start_with_broker();
    create(&kraftd, ["a.events", "b.events", "b.logs", "c.logs"]);
    let applying = [(LITERAL, "*"), (PREFIXED, "a"), (PREFIXED, "b.e")];
    let others = [
        (LITERAL, "a"),
        (PREFIXED, "*"),
        (PREFIXED, "b.l"),
        (PREFIXED, "A."),
    ];
    for (principal, patterns) in [("User:yes", &applying[..]), ("User:no", &others[..])] {
        let to_acl = |(pattern, name): &(i8, &str)| acl(principal, ALLOW, *pattern, name);
        add_acls(&kraftd, patterns.iter().map(to_acl));
    }
    catch_up(&kraftd, &client);

    let rows = found(&client, "acls", "events");
    assert_eq!(rows.len(), applying.len(), "{rows:?}");
    assert!(rows.iter().all(|row| row.contains("User:yes")), "{rows:?}");
}

/// Random metadata, and the searches that must find it.
struct RandomMetadata<'a> {
    kraftd: &'a Kraftd,
    random: SplitMix,
    expected: Vec<ExpectedRow>,
}

/// A row of a view, which each of `terms` must find.
struct ExpectedRow {
    view: &'static str,
    /// The texts that tell the row from all others.
    marks: Vec<String>,
    terms: Vec<String>,
}

impl RandomMetadata<'_> {
    fn below(&mut self, bound: usize) -> usize {
        self.random.below(bound as u64) as usize
    }

    /// A name that no other name contains, because `serial` is unique.
    fn name(&mut self, letters: &str, serial: usize) -> String {
        let letters = Vec::from_iter(letters.chars());
        let length = 1 + self.below(12);
        let middle = String::from_iter((0..length).map(|_| letters[self.below(letters.len())]));
        format!("n{serial}{middle}{serial}N")
    }

    fn in_random_case(&mut self, text: &str) -> String {
        let letters = text.chars().map(|letter| match self.below(2) {
            0 => letter.to_lowercase().to_string(),
            _ => letter.to_uppercase().to_string(),
        });
        letters.collect()
    }

    fn expect(&mut self, view: &'static str, marks: &[&str], terms: &[&str]) {
        let owned = |texts: &[&str]| texts.iter().map(ToString::to_string).collect();
        self.expected.push(ExpectedRow {
            view,
            marks: owned(marks),
            terms: owned(terms),
        });
    }

    /// A config of a topic with its value, and that value as the page shows it.
    fn configs(&mut self) -> Vec<(&'static str, String, String)> {
        let hours = 1 + self.below(23);
        let plain = |key, value: String| (key, value.clone(), value);
        let time = |key, ms: usize, shown| (key, ms.to_string(), shown);

        let mut configs = vec![
            time("retention.ms", hours * 3_600_000, format!("{hours} h")),
            time("segment.ms", hours * 86_400_000, format!("{hours} d")),
            plain(
                "segment.bytes",
                (2_000_000 + self.below(1 << 30)).to_string(),
            ),
            plain(
                "compression.type",
                ["lz4", "zstd"][self.below(2)].to_owned(),
            ),
            plain("message.timestamp.type", "LogAppendTime".to_owned()),
        ];
        self.random.shuffle(&mut configs);
        // The list of topics shows two.
        configs.truncate(3);
        configs
    }

    fn add_topic(&mut self, serial: usize) -> String {
        let name = self.name("abXYz._-", serial);
        create(self.kraftd, [&name]);
        self.expect("topics", &[&name], &[&name]);
        self.expect("search", &[&name, "online"], &[&format!("{name}-1")]);
        self.expect("changes", &[&name, "created"], &[&name]);

        for (key, value, shown) in self.configs() {
            configure(self.kraftd, &[&name], key, &value);
            let pair = format!("{key}={value}");
            self.expect("topics", &[&name], &[&pair, &shown]);
            for view in ["configs", "changes"] {
                self.expect(view, &[&name, key], &[&name, key, &value, &shown, &pair]);
            }
        }
        name
    }

    /// Adds a user with a quota, and with an ACL for `topic`.
    fn add_user(&mut self, serial: usize, topic: &str) {
        let user = self.name("aZ=,()<& üÖßẞΣςİ", serial);
        let principal = format!("User:{user}");
        // A quota's row escapes parentheses.
        let mark = format!("{serial}N");

        let key = [PRODUCER_RATE, "consumer_byte_rate"][self.below(2)];
        let rate = 1_000 + self.below(1 << 30) as u32;
        set_quota(self.kraftd, &user, key, rate);
        let pair = format!("{key}={rate}");
        let terms = [
            &user,
            &principal,
            key,
            &pair,
            &rate.to_string(),
            &number(rate),
        ];
        for view in ["quotas", "changes"] {
            self.expect(view, &[&mark, key], &terms);
        }

        let (permission, word) = [(ALLOW, "ALLOW"), (DENY, "DENY")][self.below(2)];
        let (pattern, kind) = [(LITERAL, "LITERAL"), (PREFIXED, "PREFIXED")][self.below(2)];
        let host = format!("10.0.{}.{}", self.below(256), self.below(256));
        let entry = acl(&principal, permission, pattern, topic).with_host(host.clone().into());
        add_acls(self.kraftd, [entry]);
        let terms = [&principal, topic, &host, word, kind, "READ", "TOPIC"];
        for view in ["acls", "changes"] {
            self.expect(view, &[&mark, word], &terms);
        }
    }
}

#[test]
fn each_value_of_random_metadata_finds_its_row_in_any_letter_case() {
    let seed = include_str!("../../../.ci/seed").trim().parse().unwrap();
    let (kraftd, client) = start_with_broker();
    let mut metadata = RandomMetadata {
        kraftd: &kraftd,
        random: SplitMix::new(seed),
        expected: Vec::new(),
    };
    for serial in 1..=3 {
        let topic = metadata.add_topic(serial);
        metadata.add_user(serial + 5, &topic);
    }
    catch_up(&kraftd, &client);

    for ExpectedRow { view, marks, terms } in std::mem::take(&mut metadata.expected) {
        for term in terms {
            let term = metadata.in_random_case(&term);
            let rows = found(&client, view, &term);
            let is_expected = |row: &String| marks.iter().all(|mark| row.contains(mark));
            assert!(
                rows.iter().any(is_expected),
                "seed {seed}: '{term}' does not find {marks:?} in {view}: {rows:?}"
            );
        }
    }
}

#[test]
fn list_of_offline_partitions_is_filtered_by_name_and_by_state() {
    let (kraftd, client) = start("");
    let heartbeat = add_broker(&kraftd, "a");
    create(&kraftd, ["a.logs", "logs", "other"]);
    kraftd.call(1, &heartbeat.with_want_fence(true));
    client.await_text("/?view=partitions&state=offline", ">other<");

    for (term, count, first) in [
        ("LOGS", 4, "logs-0|"),
        ("Logs-1", 2, "logs-1|"),
        ("7 DOWN", 6, "a.logs-0|"),
    ] {
        let rows = found(&client, "partitions&state=offline", term);
        assert_eq!(rows.len(), count, "{rows:?}");
        assert!(rows[0].starts_with(first), "{rows:?}");
    }
}

#[test]
fn page_beyond_the_end_shows_the_last_one() {
    let (kraftd, client) = start_with_broker();
    create(&kraftd, (0..120).map(|number| format!("t{number:03}")));
    catch_up(&kraftd, &client);

    for (view, last) in [("topics", 2), ("broker&name=7", 3), ("diff&at=0", 2)] {
        let beyond = format!("view={view}&page=999");
        shows(&client, &beyond, &[&format!("Page {last} of {last}")]);
        let rows_of_last = rows(&client, &format!("view={view}&page={last}"));
        assert_eq!(rows(&client, &beyond), rows_of_last, "{view}");
    }
}
