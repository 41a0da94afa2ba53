//! Responses about SCRAM credentials.

use bytes::Bytes;
use kafka_protocol::messages as km;
use kafka_protocol::protocol::StrBytes;

use super::scram::describe;
use crate::controller::Request;
use crate::controller::tests::{World, reply};
use crate::records::{Record, UserScramCredentialRecord};
use crate::types::ErrorCode;

fn credential(name: String, mechanism: i8, iterations: i32) -> crate::records::VersionedRecord {
    let record = UserScramCredentialRecord {
        name,
        mechanism,
        iterations,
        ..UserScramCredentialRecord::default()
    };
    Record::UserScramCredential(record).at(0)
}

#[test]
fn credentials_need_a_metadata_version() {
    let mut world = World::at_level(10);
    let deletion = km::alter_user_scram_credentials_request::ScramCredentialDeletion::default()
        .with_name("bob".into())
        .with_mechanism(1);
    let upsertion = km::alter_user_scram_credentials_request::ScramCredentialUpsertion::default()
        .with_name("alice".into())
        .with_mechanism(1)
        .with_iterations(1)
        .with_salted_password(Bytes::from_static(b"x"));
    let request = km::AlterUserScramCredentialsRequest::default()
        .with_deletions(vec![deletion])
        .with_upsertions(vec![upsertion]);
    let request = Request::AlterUserScramCredentials(request);
    let decision = world.decide(0, request).unwrap();
    assert!(decision.records.is_empty());
    let reply = reply!(decision.reply, AlterUserScramCredentials);
    assert_eq!(reply.results.len(), 2);
    for result in reply.results {
        assert_eq!(result.error_code, 35);
        let message = result.error_message.unwrap();
        let expected = "The current metadata.version does not support SCRAM";
        assert_eq!(message.as_str(), expected);
    }
}

#[test]
fn described_credentials_have_no_secrets() {
    let mut world = World::at_level(33);
    for (name, mechanism, iterations) in [("bob", 2, 8192), ("bob", 1, 4096), ("alice", 1, 5000)] {
        world.replay(&credential(name.into(), mechanism, iterations));
    }
    let described = |users: Option<&[&'static str]>| {
        let user = |name: &&'static str| {
            km::describe_user_scram_credentials_request::UserName::default()
                .with_name(StrBytes::from_static_str(name))
        };
        let users = users.map(|users| users.iter().map(user).collect());
        let request = km::DescribeUserScramCredentialsRequest::default().with_users(users);
        let response = describe(&world.image, &request).unwrap();
        assert_eq!((response.error_code, response.error_message), (0, None));
        let results = response.results.into_iter().map(|result| {
            let infos = result.credential_infos.iter();
            let infos: Vec<(i8, i32)> = infos
                .map(|info| (info.mechanism, info.iterations))
                .collect();
            let message = result.error_message.map(|text| text.to_string());
            (result.user.to_string(), result.error_code, message, infos)
        });
        results.collect::<Vec<_>>()
    };
    let alice = ("alice".to_owned(), 0, None, vec![(1, 5000)]);
    let bob = ("bob".to_owned(), 0, None, vec![(1, 4096), (2, 8192)]);
    let all = [alice, bob.clone()];
    assert_eq!(described(None), all);
    assert_eq!(described(Some(&[])), all);
    let rejected = |name: &str, code, text: &str| {
        let text = format!("{text}{name}");
        (name.to_owned(), code, Some(text), Vec::new())
    };
    assert_eq!(
        described(Some(&["bob", "alice", "unknown", "alice"])),
        [
            bob,
            rejected(
                "alice",
                92,
                "Cannot describe SCRAM credentials for the same user twice in a single request: "
            ),
            rejected(
                "unknown",
                91,
                "Attempt to describe a user credential that does not exist: "
            ),
        ]
    );
}

#[test]
fn too_large_description_of_credentials_is_rejected() {
    let mut world = World::at_level(33);
    let add = |world: &mut World, numbers: std::ops::Range<u32>| {
        for number in numbers {
            world.replay(&credential(format!("{number:0>30000}"), 1, 4096));
        }
        let request = km::DescribeUserScramCredentialsRequest::default();
        describe(&world.image, &request)
    };
    assert_eq!(add(&mut world, 0..1_100).unwrap().results.len(), 1_100);
    let rejected = add(&mut world, 1_100..1_120).unwrap_err();
    assert_eq!(rejected.code, ErrorCode::PolicyViolation);
}
