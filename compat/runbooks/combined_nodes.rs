//! Both ways of combined-nodes.md from combined nodes to kraftd, and both ways back.

use std::time::Duration;

use rustix::process::Signal;

use super::blocks::{
    ADD_COMBINED_VOTER, ADD_VOTER, APPLY_MOVE, CHECK_CONFIG, CHECK_PROTECTIONS, FORMAT_NEW_VOTER,
    MAKE_DYNAMIC, PREVIEW_MOVE, REMOVE_VOTER, UNREGISTER_VOTER, WAIT_FOR_CLUSTER, WAIT_FOR_NODE,
    WAIT_FOR_QUORUM, WRITE_MOVE, WRITE_SNAPSHOT,
};
use super::client::Client;
use super::operator::{AUTHORIZER, Operator, assert_says, nodes};
use crate::harness::{Builder, Kind, OLDEST, Roles, Voters, now, phrase, release, within};

const COMBINED: [i32; 3] = [1, 2, 3];
const CONTROLLERS: [i32; 3] = [11, 12, 13];
/// After this time, the guide lets the operator kill a node that hangs without a quorum.
const STOP_MAX: Duration = Duration::from_secs(30);

/// Starts the combined nodes. The controllers have no files yet.
fn launch(nodes: Builder, combined: &[i32]) -> Operator {
    let mut operator = Operator::new(nodes.nodes(Roles::Combined, Kind::Java(release()), combined));
    operator.list_voters(combined);
    operator.launch_nodes(combined);
    operator
}

/// Between the two moves, the kraftd quorum gets the routine work of voters.md and upgrade.md.
#[runs::in_long_form]
fn combined_node_moves_and_goes_back_without_downtime() {
    // A voter of Kafka 3.9 cannot make its quorum dynamic, nor can it unregister a controller.
    let is_oldest = release() == OLDEST;
    let quorum = if is_oldest {
        Voters::Dynamic
    } else {
        Voters::Static
    };
    let combined = COMBINED[0];
    let all_voters = [&[combined], &CONTROLLERS[..]].concat();
    let mut operator = launch(nodes(quorum, &CONTROLLERS, &[]), &[combined]);
    let mut client = Client::new(&operator, &[combined]);
    client.create("before", "1");
    client.send("before", "a");

    if !is_oldest {
        operator.step(combined, MAKE_DYNAMIC);
        operator.voters = Voters::Dynamic;
    }
    operator.list_voters(&all_voters);
    operator.restart(combined);
    for id in CONTROLLERS {
        add_voter(&mut operator, id);
    }
    let directory_id = operator.directory_id(combined);
    remove_voter(&mut operator, combined, &directory_id);

    let listener = operator.address(combined);
    let broker_only = format!("process.roles=broker\nlisteners=PLAINTEXT://{listener}");
    operator.add_to(combined, &broker_only);
    operator.list_voters(&CONTROLLERS);
    operator.restart(combined);
    if !is_oldest {
        operator.step(combined, UNREGISTER_VOTER);
    }

    run_java_for_a_while(&mut operator, CONTROLLERS[0]);
    replace_voter(&mut operator, CONTROLLERS[0]);
    upgrade_controllers(&mut operator);
    client.create("after", "1");
    assert_eq!(client.read("before"), ["a"]);

    operator.node_mut(combined).lines.clear();
    operator.list_voters(&all_voters);
    operator.restart(combined);
    operator.step(combined, ADD_COMBINED_VOTER);
    for id in CONTROLLERS {
        let directory_id = operator.directory_id(id);
        remove_voter(&mut operator, id, &directory_id);
        operator.stop(id);
    }
    client.create("back", "1");
    assert_eq!(client.read("before"), ["a"]);
}

fn add_voter(operator: &mut Operator, id: i32) {
    operator.config(id);
    operator.step(id, FORMAT_NEW_VOTER);
    operator.start(id);
    operator.step(id, ADD_VOTER);
}

fn remove_voter(operator: &mut Operator, id: i32, directory_id: &str) {
    operator.export("DIRECTORY_ID", directory_id);
    operator.step(id, REMOVE_VOTER);
}

fn replace_voter(operator: &mut Operator, id: i32) {
    let lost_directory = operator.directory_id(id);
    operator.destroy(id);
    remove_voter(operator, id, &lost_directory);
    add_voter(operator, id);
}

/// Takes one voter back to Java, and then to kraftd again.
fn run_java_for_a_while(operator: &mut Operator, id: i32) {
    let pid = operator[id].pid();
    operator.export("PID", pid.to_string());
    operator.step(id, WRITE_SNAPSHOT);

    for kind in [Kind::Java(release()), Kind::Kraftd] {
        operator.restart_as(id, kind);
        if release() == OLDEST {
            // The former combined node is still registered as a controller.
            assert_says(&operator.step(id, WAIT_FOR_CLUSTER), "ghost-registration");
        } else {
            operator.step(id, WAIT_FOR_QUORUM);
        }
    }
}

fn upgrade_controllers(operator: &mut Operator) {
    for id in CONTROLLERS {
        operator.step(id, CHECK_CONFIG);
        let (status, _) = operator.take(id).stop();
        assert!(status.success(), "controller {id}: {status}");
        operator.start(id);
        operator.step(id, WAIT_FOR_NODE);
    }
}

#[runs::in_long_form]
fn static_quorum_moves_and_goes_back_with_a_short_stop() {
    ShortStop::there_and_back(Voters::Static, 3);
}

#[runs::in_long_form]
fn dynamic_quorum_moves_and_goes_back_with_a_short_stop() {
    ShortStop::there_and_back(Voters::Dynamic, 3);
}

#[runs::in_long_form]
fn single_node_moves_and_goes_back_with_a_short_stop() {
    ShortStop::there_and_back(Voters::Static, 1);
}

/// A cluster whose messages, offsets, ACLs and users must survive each move.
struct ShortStop {
    combined: &'static [i32],
    client: Client,
    messages: Vec<String>,
    users: Vec<String>,
    operator: Operator,
}

impl ShortStop {
    fn there_and_back(quorum: Voters, size: usize) {
        let combined = &COMBINED[..size];
        let controllers = &CONTROLLERS[..size];
        let authorization = [AUTHORIZER, "super.users=User:ANONYMOUS"];
        let operator = launch(
            nodes(quorum, controllers, &[]).lines(&authorization),
            combined,
        );
        let mut site = Self {
            combined,
            client: Client::new(&operator, &combined[..1]),
            messages: Vec::new(),
            users: Vec::new(),
            operator,
        };
        let replicas = Vec::from_iter(combined.iter().map(i32::to_string));
        site.client.create("kept", &replicas.join(","));
        site.write_more();

        let log_dirs = controllers.iter().map(|id| {
            let directory = site.operator.log_dir(*id);
            format!("--override {id}:log.dirs={}", directory.display())
        });
        let options = Vec::from_iter(log_dirs).join(" ");
        site.operator.export("OPTIONS", options);
        site.operator.export("NEW", "new");
        site.move_quorum(&[], controllers);
        site.operator.step(controllers[0], CHECK_PROTECTIONS);
        site.assert_nothing_is_lost();
        site.write_more();

        site.operator.export("OPTIONS", "");
        site.operator.export("NEW", "back");
        site.move_quorum(controllers, &[]);
        site.assert_nothing_is_lost();
        site.write_more();
        site.operator.until_healthy(
            r#"env -u KRAFTD_BOOTSTRAP_CONTROLLER kraftd status --bootstrap-server "$BROKER""#,
        );
    }

    /// Adds a message, a committed offset, and a user with an ACL.
    fn write_more(&mut self) {
        let user = format!("user{}", self.users.len());
        self.send(&user);
        self.client.job("add-reader", &[&user, "secret"]);
        self.users.push(user);
        self.client.commit("group", "kept", self.users.len());
    }

    fn send(&mut self, message: &str) {
        self.client.send("kept", message);
        self.messages.push(message.to_owned());
    }

    #[track_caller]
    fn assert_nothing_is_lost(&mut self) {
        assert_eq!(self.client.read("kept"), self.messages);
        assert_eq!(self.client.committed("group", "kept"), self.users.len());

        let mut expected = vec!["topic kept".to_owned()];
        for user in &self.users {
            expected.push(format!("user {user}"));
            expected.push(format!("ACL User:{user} READ {user}"));
        }
        let mut present = self.client.job("rights", &[]);
        expected.sort();
        present.sort();
        assert_eq!(present, expected);
    }

    /// Steps 2 to 6. Without `new_controllers`, the combined nodes become the voters again.
    fn move_quorum(&mut self, old_controllers: &[i32], new_controllers: &[i32]) {
        let operator = &mut self.operator;
        let sources = [self.combined, old_controllers].concat();
        let targets = [new_controllers, self.combined].concat();
        let voters = &targets[..self.combined.len()];
        let voter_list = operator.voter_list(voters);
        operator.export("VOTERS", voter_list);

        operator.succeed("rm -rf old");
        for id in &sources {
            let copy_config = r#"mkdir -p "old/$ID"; cp "$CONFIG" "old/$ID/server.properties""#;
            operator.run(*id, copy_config, 0);
        }
        let preview = operator.step(sources[0], PREVIEW_MOVE);
        assert_says(&preview, phrase("pass all checks"));

        let start = now();
        stop_together(operator, self.combined);
        stop_together(operator, old_controllers);
        let stop_time = start.elapsed();

        for id in &sources {
            let copy_log = r#"cp -r "$DIR/meta.properties" "$DIR/__cluster_metadata-0" "old/$ID""#;
            operator.run(*id, copy_log, 0);
        }
        println!("{}", operator.step(sources[0], WRITE_MOVE));

        operator.list_voters(voters);
        for id in &targets {
            operator.run(*id, r#"mkdir -p "$(dirname "$CONFIG")""#, 0);
            operator.step(*id, APPLY_MOVE);
        }
        operator.start_on_own_files(&targets);
        self.send("again");
        let downtime = start.elapsed();
        println!("down for {downtime:.0?}, of which the stop took {stop_time:.0?}");
    }
}

fn stop_together(operator: &mut Operator, ids: &[i32]) {
    for id in ids {
        operator[*id].signal(Signal::TERM);
    }
    within(STOP_MAX, || !ids.iter().any(|id| operator.runs(*id)));
    operator.kill_all(ids);
}
