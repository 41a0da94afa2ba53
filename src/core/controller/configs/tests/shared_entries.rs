//! Entries that resources share.

use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;

use crate::controller::configs::describe;
use crate::controller::security::authorize::Requester;
use crate::controller::tests::World;
use crate::keys::loggers::Loggers;
use crate::types::Uuid;

type Entries = Vec<DescribeConfigsResourceResult>;

/// The entries of each of these resources in one response.
fn describe_all(world: &World, resources: &[(i8, &str)]) -> Vec<Entries> {
    let resource = |(kind, name): &(i8, &str)| {
        DescribeConfigsResource::default()
            .with_resource_type(*kind)
            .with_resource_name((*name).to_owned().into())
            .with_configuration_keys(None)
    };
    let request = DescribeConfigsRequest::default()
        .with_include_synonyms(true)
        .with_resources(resources.iter().map(resource).collect());
    let requester = Requester::of(&world.context);
    let (image, settings, loggers) = (&world.image, &world.settings, &Loggers::default());
    let answer = describe::describe(image, settings, loggers, requester, &request).unwrap();
    let results = answer.results.into_iter();
    results
        .map(|result| {
            assert_eq!(result.error_code, 0);
            result.configs
        })
        .collect()
}

/// To build the entries of 5,000 topics one by one took half a second.
#[test]
fn equal_entries_are_built_once_per_response() {
    const KEYS: [(&str, &str); 2] = [
        ("retention.ms", "7000"),
        ("consumer.session.timeout.ms", "47000"),
    ];
    let mut world = World::with_brokers(&[2]);
    world.settings.node_id = crate::types::NodeId(1);
    for (at, name) in ["t", "u"].into_iter().enumerate() {
        world.topic(name, Uuid::from_u128(0x70 + at as u128), Vec::new());
    }
    world.config(4, "", "log.retention.ms", "8000");
    world.config(4, "1", "group.consumer.session.timeout.ms", "48000");
    world.config(2, "u", KEYS[0].0, KEYS[0].1);
    world.config(32, "u", KEYS[1].0, KEYS[1].1);
    for kind in [(2, "t", "u"), (32, "t", "u"), (4, "", ""), (4, "1", "1")] {
        let (kind, one, two) = kind;
        let together = describe_all(&world, &[(kind, one), (kind, two)]);
        for (name, entries) in [(one, &together[0]), (two, &together[1])] {
            assert_eq!(&describe_all(&world, &[(kind, name)])[0], entries, "{name}");
        }
        let mut alike = 0;
        for (first, second) in together[0].iter().zip(&together[1]) {
            let shared = first.name.as_str().as_ptr() == second.name.as_str().as_ptr();
            let own = KEYS.iter().find(|(key, _)| *key == second.name.as_str());
            match own.filter(|_| two == "u") {
                Some((_, value)) => assert_eq!(second.value.as_deref(), Some(*value)),
                None => assert!(shared, "{kind} {:?}", second.name),
            }
            alike += usize::from(shared);
        }
        assert_eq!(alike, together[0].len() - usize::from(two == "u"));
    }
}
