//! The decisions, beside those of Java's authorizer.

use kraftd_core::image::Image;
use kraftd_core::records::Record;
use kraftd_core::types::{NodeId, Offset};

use super::*;

/// Cells: type, name, pattern, principal, host, operation, permission.
fn add(image: &mut Image, cells: &[&str]) {
    let number = |at: usize| cells[at].parse().unwrap();
    let acl = Acl {
        resource_type: number(0),
        resource_name: cells[1].into(),
        pattern_type: number(2),
        principal: cells[3].into(),
        host: cells[4].into(),
        operation: number(5),
        permission_type: number(6),
    };
    let id = Uuid::from_u128(image.acls().by_id().len() as u128 + 1);
    image
        .replay(&Record::AccessControlEntry(acl.record(id)), Offset::ZERO)
        .unwrap();
}

fn answer(question: &Question<'_>, image: &Image) -> Answer {
    question.answer_for_resource(question.deciding_nodes(), evidence(image))
}

fn evidence(image: &Image) -> Evidence<'_> {
    Evidence {
        acls: image.acls(),
        time_added: &|id| (id.as_u128() == 2).then_some(Timestamp(61_000)),
        now: Timestamp(99_000),
        unreliable_reason: None,
    }
}

#[test]
fn cluster_permits_a_deletion_and_useless_entries_are_named() {
    let mut image = Image::empty();
    for row in [
        "4 kafka-cluster 3 User:root * 2 3",
        "2 orders.eu 3 User:* * 6 2",
        "2 * 4 User:a * 3 3",
        "2 orders.* 3 User:a * 3 3",
        "2 other.* 3 User:a * 3 3",
        "2 orders.eu 3 User:a app.example 3 3",
    ] {
        add(&mut image, &Vec::from_iter(row.split(' ')));
    }
    let request = |who: &str, operation| {
        let question = Question {
            principal: parse_principal(who).ok(),
            operation,
            resource: Resource::Topic("orders.eu"),
            further_permissions: Vec::new(),
            host: None,
            super_users: Some(BTreeSet::new()),
            allows_without_acl: Some(false),
        };
        question.answer(evidence(&image))
    };
    let allowed = ["User:root", "User:a", ""].map(|it| request(it, Operation::Delete).allowed);
    assert_eq!(allowed, [Some(true), Some(false), Some(true)]);
    let denied = request("User:a", Operation::Read);
    assert_eq!((denied.allowed, denied.notes.len()), (Some(false), 3));
    assert!(
        denied
            .notes
            .iter()
            .all(|it| it.starts_with("Never matches"))
    );
}

/// Also without the address, and in the list of who may.
#[test]
fn answers_equal_those_of_java_to_random_questions() {
    let table = include_str!("../../../../fixtures/4.4.0/authorizer/decisions.tsv");
    let (mut image, mut set, mut counts) = (Image::empty(), Vec::new(), [0, 0]);
    for line in table.lines() {
        let cells: Vec<&str> = line.split('\t').collect();
        match cells[0] {
            "set" => (image, set) = (Image::empty(), cells.clone()),
            "acl" => add(&mut image, &cells[1..]),
            _ => {}
        }
        let [
            _,
            kind,
            user,
            host,
            operation,
            resource,
            name,
            java @ ("ALLOWED" | "DENIED"),
        ] = cells[..]
        else {
            continue;
        };
        let (who, java) = (format!("{kind}:{user}"), Some(java == "ALLOWED"));
        let mut question = Question {
            principal: parse_principal(&who).ok(),
            operation: parse_operation(operation_name(operation.parse().unwrap())).unwrap(),
            resource: if resource == "2" {
                Resource::Topic(name)
            } else {
                Resource::Group(name)
            },
            further_permissions: Vec::new(),
            host: host.parse().ok(),
            super_users: parse_super_users(set[1]).ok(),
            allows_without_acl: set[2].parse().ok(),
        };
        assert_eq!(answer(&question, &image).allowed, java, "{line}");
        let rows = answer(
            &Question {
                principal: None,
                ..question.clone()
            },
            &image,
        )
        .principals;
        let row = |name: &str| rows.iter().find(|it| it["principal"] == name);
        let listed = row(&who)
            .or_else(|| row("User:*"))
            .is_some_and(|it| it["allowed"] == true);
        assert_eq!(Some(listed), java, "{line}: {rows:?}");
        question.host = None;
        let anywhere = answer(&question, &image).allowed;
        assert!(anywhere.is_none() || anywhere == java, "{line}");
        counts[usize::from(anywhere.is_none())] += 1;
    }
    assert!(counts[0] > 2_000 && counts[1] > 20, "{counts:?}");
}

fn reading(principal: &str) -> Question<'static> {
    Question {
        principal: parse_principal(principal).ok(),
        operation: Operation::Read,
        resource: Resource::Topic("billing.invoices"),
        further_permissions: Vec::new(),
        host: None,
        super_users: Some(BTreeSet::new()),
        allows_without_acl: None,
    }
}

#[test]
fn denial_names_the_entry_that_decides_and_the_one_that_it_overrides() {
    let mut image = Image::empty();
    add(
        &mut image,
        &["2", "billing.invoices", "3", "User:shop", "*", "3", "3"],
    );
    add(&mut image, &["2", "billing.", "4", "User:*", "*", "3", "2"]);
    let one = answer(&reading("User:shop"), &image);
    let reason = "Denied by: User:* DENY READ on topics with the prefix \"billing.\" \
              (added 00:01:01 UTC).";
    assert_eq!(one.reason, reason);
    assert_eq!(
        one.notes,
        ["It overrides: User:shop ALLOW READ on topic billing.invoices."]
    );
    assert_eq!(
        answer(&reading(""), &image).reason,
        "No principal may READ."
    );
}

#[test]
fn answer_is_unknown_without_any_acl_or_with_an_unknown_address() {
    let mut image = Image::empty();
    assert!(
        answer(&reading("User:a"), &image)
            .reason
            .starts_with("Unknown: the cluster has no ACLs")
    );
    add(&mut image, &["3", "g", "3", "User:a", "*", "3", "3"]);
    let open = answer(&reading("User:a"), &image);
    assert!(open.allowed.is_none() && open.reason.contains("--allow-if-no-acl"));
    let stated = Question {
        allows_without_acl: Some(false),
        ..reading("User:a")
    };
    assert_eq!(answer(&stated, &image).allowed, Some(false));
    add(
        &mut image,
        &["2", "*", "3", "User:a\nb", "10.0.0.1", "2", "3"],
    );
    let open = answer(&reading("User:a\nb"), &image);
    assert_eq!(
        (open.allowed, answer(&reading(""), &image).allowed),
        (None, None)
    );
    assert!(
        open.notes[0].starts_with("It matches: User:a\\nb ALLOW ALL on all topics from 10.0.0.1")
    );
}

#[test]
fn answer_is_unknown_where_kafkas_rules_for_hosts_differ() {
    // The host of an ACL that denies, the client's address, and the answer.
    for (host, client, allowed) in [
        ("2001:db8:0:0:0:0:0:1", "2001:db8::1", Some(false)),
        ("10.0.0.1", "::ffff:10.0.0.1", Some(false)),
        ("2001:db8::/32", "2001:db8::1", Some(false)),
        ("2001:db8::1", "2001:db8::2", Some(true)),
        ("localhost", "127.0.0.1", Some(true)),
        ("2001:db8::1", "2001:db8::1", None),
        ("::ffff:10.0.0.1", "10.0.0.1", None),
        ("010.0.0.1", "10.0.0.1", None),
        ("fe80:0:0:0:0:0:0:1", "fe80::1", None),
    ] {
        let mut image = Image::empty();
        add(&mut image, &["2", "*", "3", "User:*", "*", "2", "3"]);
        add(&mut image, &["2", "*", "3", "User:*", host, "2", "2"]);
        let question = Question {
            host: client.parse().ok(),
            ..reading("User:a")
        };

        let found = answer(&question, &image);
        assert_eq!(found.allowed, allowed, "{host} {client}");
        assert_eq!(found.reason.contains("release"), allowed.is_none());

        // The advice ends the doubt.
        if let Some((_, advised)) = found.reason.split_once("with the host ") {
            let advised = advised.trim_end_matches('.');
            add(&mut image, &["2", "*", "3", "User:*", advised, "2", "2"]);
            assert_eq!(answer(&question, &image).allowed, Some(false), "{host}");
        }
    }
}

#[test]
fn answer_without_the_group_is_partial() {
    let (mut image, mut question) = (Image::empty(), reading("User:a"));
    for (kind, end) in [("2", "no such ACL at all."), ("3", "--group NAME).")] {
        add(&mut image, &[kind, "*", "3", "User:a", "*", "3", "3"]);
        let found = question.answer(evidence(&image));
        assert!(
            found.is_partial && found.notes[0].ends_with(end),
            "{found:?}"
        );
    }
    assert!(!reading("User:b").answer(evidence(&image)).is_partial);
    question
        .further_permissions
        .push((Operation::Read, Resource::Group("g")));
    assert!(!question.answer(evidence(&image)).is_partial);
}

#[test]
fn write_on_any_topic_allows_an_idempotent_producer() {
    let (mut image, mut question) = (Image::empty(), reading("User:a"));
    (question.operation, question.resource) = (Operation::IdempotentWrite, Resource::Cluster);
    question.allows_without_acl = Some(false);
    for (row, allowed) in [
        ("2 ab 3 User:b * 4 3", Some(false)),
        ("2 ab 3 User:a * 4 3", Some(true)),
        ("2 ab 3 User:* * 4 2", Some(false)),
        ("2 ab 4 User:a * 2 3", Some(true)),
        ("2 a 4 User:a * 4 2", Some(false)),
        ("2 c 3 User:a 10.0.0.1 4 3", None),
    ] {
        add(&mut image, &Vec::from_iter(row.split(' ')));
        assert_eq!(question.answer(evidence(&image)).allowed, allowed, "{row}");
    }
}

#[test]
fn answer_names_the_nodes_whose_static_config_decides() {
    use Operation::{Alter, AlterConfigs, ClusterAction, Create, Delete, Read};

    let mut image = Image::empty();
    add(&mut image, &["2", "other", "3", "User:b", "*", "3", "3"]);

    let topic = Resource::Topic("orders");
    for (operation, resource, nodes) in [
        (Create, topic, "the controllers"),
        (Delete, topic, "the controllers"),
        (Alter, Resource::Cluster, "the controllers"),
        (AlterConfigs, Resource::Group("g"), "the controllers"),
        (
            ClusterAction,
            Resource::Cluster,
            "the brokers and the controllers",
        ),
        (Delete, Resource::Group("g"), "the brokers"),
        (Read, topic, "the brokers"),
    ] {
        let is_forwarded = nodes != "the brokers";
        let mut question = Question {
            operation,
            resource,
            super_users: None,
            ..reading("User:a")
        };

        let reason = question.answer(evidence(&image)).reason;
        assert!(
            reason.contains(&format!("of {nodes} (--allow-if-no-acl)")),
            "{reason}"
        );

        question.allows_without_acl = Some(false);
        let mut denied = question.answer(evidence(&image));
        let assumed = denied.assumptions.join("\n");
        assert!(
            assumed.contains(&format!("on {nodes} (--super-users)")),
            "{assumed}"
        );
        assert_eq!(assumed.contains(" decide"), is_forwarded, "{assumed}");

        let open_controller = NodeIdsByRole {
            controllers: vec![NodeId(1)],
            ..NodeIdsByRole::default()
        };
        denied.mark_denial_unknown_if_unsecured(&question, &open_controller);
        assert_eq!(denied.allowed.is_none(), is_forwarded, "{denied:?}");

        question.allows_without_acl = Some(true);
        let by_default = question.answer(evidence(&image));
        question.super_users = parse_super_users("User:a").ok();
        let as_super_user = question.answer(evidence(&image));
        for answer in [by_default, as_super_user] {
            assert_eq!(answer.allowed, Some(true));
            assert!(answer.reason.contains(nodes), "{answer:?}");
            assert_eq!(answer.reason.starts_with("Allowed if"), is_forwarded);
        }
    }
}

#[test]
fn acl_without_a_principal_type_lets_only_super_users_pass() {
    let mut image = Image::empty();
    add(&mut image, &["2", "*", "3", "User:a", "*", "2", "3"]);
    add(
        &mut image,
        &["2", "billing.", "4", "billing", "*", "3", "3"],
    );

    let mut question = reading("User:a");
    let broken = answer(&question, &image);
    assert!(
        broken.allowed.is_none() && broken.reason.contains("billing ALLOW READ"),
        "{broken:?}"
    );

    question.super_users = parse_super_users("User:a").ok();
    assert_eq!(answer(&question, &image).allowed, Some(true));

    let other_topic = Question {
        resource: Resource::Topic("orders"),
        ..reading("User:a")
    };
    assert_eq!(answer(&other_topic, &image).allowed, Some(true));
}

#[test]
fn denial_says_first_that_it_assumes_no_super_user() {
    let mut image = Image::empty();
    add(&mut image, &["2", "billing.", "4", "User:a", "*", "3", "2"]);
    let unstated = |principal| Question {
        super_users: None,
        ..reading(principal)
    };

    for (principal, reason) in [
        (
            "User:a",
            "Denied unless User:a is a super user on the brokers: the deciding ACL is User:a DENY \
             READ on topics with the prefix \"billing.\".",
        ),
        (
            "User:b",
            "Denied unless User:b is a super user on the brokers: no ACL of the topic \
             billing.invoices allows READ to User:b.",
        ),
        (
            "",
            "No principal may READ, unless it is a super user on the brokers.",
        ),
    ] {
        let assumed = unstated(principal).answer(evidence(&image)).json();
        assert_eq!(assumed["reason"], reason);
        assert_eq!(assumed["allowed"], false);
        assert_eq!(assumed["deniedUnlessSuperUser"], true);

        let stated = reading(principal).answer(evidence(&image)).json();
        assert_eq!(stated["allowed"], false);
        assert_eq!(stated["deniedUnlessSuperUser"], false);
    }

    // A denial that becomes "unknown" is no denial any more.
    let question = unstated("User:a");
    let mut answer = question.answer(evidence(&image));
    let unsecured_nodes = NodeIdsByRole {
        brokers: [NodeId(1)].into(),
        ..NodeIdsByRole::default()
    };
    answer.mark_denial_unknown_if_unsecured(&question, &unsecured_nodes);
    assert_eq!(answer.json()["deniedUnlessSuperUser"], false);
}
