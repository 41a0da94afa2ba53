//! Rotations of the CA and of passwords: by the guide they disturb nothing, and in the wrong order
//! they are reported before the failover that would cut nodes off.

mod site;

use self::site::{
    OPERATOR, QUERIER, RETIRE_PASSWORD, Site, TIMEOUT, Trusted, UNTIL_HEALTHY, UNTIL_PROTECTED,
};
use crate::harness::security::{Protocol, USERS, password};
use crate::harness::{Builder, Kind, OLDEST, Voters, phrase, release, until};
use crate::quorum::messages::producing::{BROKERS, Produced, start_producer};

const NEW_USER: &str = "nodes";
const RELOADED: &str = phrase("Reloaded the client config");
const KEPT: &str = phrase("so the old credentials stay in use");

#[runs::in_ci]
fn rotations_in_the_wrong_order_are_reported_before_the_failover() {
    if Kind::under_test() != Kind::Kraftd {
        return;
    }
    let [broker, ..] = BROKERS;
    let mut site = Site::launch(&[(broker, release())], Trusted::Both);
    site.create("orders", &broker.to_string(), &[]);

    site.drop_the_old_ca_too_early();
    site.rotate_the_passwords_of_client_configs();
    site.change_the_passwords_of_the_controllers();

    site.set_password("broker", "changed");
    site.until_reported("Broker 100 uses the SCRAM user 'broker', whose password has been set");
    let leader = site.leader();
    site.until_answer(leader, "unknown");
    site.until_answer(broker, "yes");

    site.set_jaas(broker, "broker", "changed");
    site.restart(broker);
    site.follow(UNTIL_HEALTHY, &[]);
    site.until_answer(leader, "yes");
}

#[runs::in_long_form]
fn rotations_by_the_guide_fence_no_broker_and_lose_no_message() {
    let releases = ["4.4.0", OLDEST, OLDEST];
    let mut site = Site::launch(
        &Vec::from_iter(BROKERS.into_iter().zip(releases)),
        Trusted::Old,
    );
    start_producer(&mut site, 50);
    let mut produced = Produced::default();
    let mut end_step = |site: &mut Site| {
        site.follow(UNTIL_HEALTHY, &[]);
        site.fail_over();
        site.follow(UNTIL_HEALTHY, &[]);
        produced.until_progress(&mut site.driver);
    };

    site.change_the_ca(&mut end_step);
    site.move_to_a_second_user(&mut end_step);
    site.rotate_the_passwords_of_client_configs();
    end_step(&mut site);

    // Each restart fences its broker once.
    let history = site.output_of("history --type broker");
    let fencings = history.matches(r#""before":{"fenced":false"#);
    assert_eq!(fencings.count(), site.broker_restarts, "{history}");
    let brokers = site.bootstrap();
    produced.expect_kept(&mut site.driver, &brokers);
}

#[runs::in_long_form]
fn plain_passwords_are_rotated_with_three_restarts() {
    let builder =
        Builder::quorum(Voters::Static, &[Kind::Kraftd; 3]).brokers(release(), &BROKERS[..1]);
    let version = release().rsplit_once('.').expect("a release").0;
    let builder = builder.default_timeouts().secured(Protocol::Plain);
    let mut cluster = builder.launch(&["--release-version", version]);

    let accepts = |users: &[&str]| {
        let options = users
            .iter()
            .map(|it| format!(" user_{it}=\"{}\"", password(it)));
        options.collect::<String>()
    };
    let both = accepts(&[&USERS[..], &[NEW_USER]].concat());
    let only_new = accepts(&["admin", NEW_USER]);
    let super_users = [&USERS[..], &["harness", NEW_USER]].concat().join(";User:");

    for (user, accepted) in [("broker", &both), (NEW_USER, &both), (NEW_USER, &only_new)] {
        let entry = format!(
            "org.apache.kafka.common.security.plain.PlainLoginModule required \
             username=\"{user}\" password=\"{}\"{accepted};",
            password(user)
        );
        let leader = cluster.leader();
        let mut nodes = [cluster.brokers(), cluster.controllers()].concat();
        nodes.sort_by_key(|id| *id == leader);

        for id in nodes {
            cluster.add_to(id, &format!("super.users=User:{super_users}"));
            for listener in ["controller", "clients"] {
                let key = format!("listener.name.{listener}.plain.sasl.jaas.config");
                cluster.add_to(id, &format!("{key}={entry}"));
            }
            let ended = cluster.kraftd(&["can-stop", "--node", &id.to_string(), "--wait", "2m"]);
            assert_eq!(ended.code, Some(0), "{ended:?}");
            cluster.restart(id);
        }

        cluster.fail_over();
        let ended = cluster.kraftd(&["status", "--wait", "2m"]);
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }
}

impl Site {
    fn follower(&mut self) -> i32 {
        let leader = self.leader();
        let mut controllers = self.controllers().into_iter();
        controllers.find(|id| *id != leader).expect("three voters")
    }

    /// The five steps of "Change the CA".
    fn change_the_ca(&mut self, end_step: &mut impl FnMut(&mut Self)) {
        let brokers = self.brokers();

        self.nodes()
            .iter()
            .for_each(|id| self.trust(*id, Trusted::Both));
        self.roll(&brokers);
        end_step(self);
        self.drop_the_old_ca_too_early();

        brokers.iter().for_each(|id| self.renew(*id));
        self.roll(&brokers);
        end_step(self);

        self.controllers().iter().for_each(|id| self.renew(*id));
        end_step(self);

        let follower = self.follower();
        self.trust(follower, Trusted::New);
        end_step(self);

        for id in self.nodes().into_iter().filter(|id| *id != follower) {
            self.trust(id, Trusted::New);
        }
        self.roll(&brokers);
        end_step(self);
    }

    /// Only a follower's truststore rejects the brokers, which are connected to the leader.
    fn drop_the_old_ca_too_early(&mut self) {
        let leader = self.leader();
        let follower = self.follower();
        self.renew_operator();
        self.renew(follower);
        self.trust(follower, Trusted::New);

        let rejection = format!(
            "a certificate from the CA 'CN=ca,O=kraftd', which the truststore of voter {follower} \
             rejects."
        );
        self.until_reported(&format!("{rejection} A failover"));
        self.until_reported(&format!("{rejection} New connections between the voters"));
        let text = self.until_answer(leader, "no");
        assert!(text.contains(phrase("may cut a broker off")), "{text}");
        self.until_answer(follower, "yes");
        self.until_answer(BROKERS[0], "yes");

        // The finding says to add the CA again.
        self.trust(follower, Trusted::Both);
        self.until_unreported();
        self.until_answer(leader, "yes");
    }

    /// The four steps of "Rotate a SCRAM password".
    fn move_to_a_second_user(&mut self, end_step: &mut impl FnMut(&mut Self)) {
        let nodes = self.nodes();

        self.set_super_users(&[NEW_USER]);
        self.roll(&nodes);
        end_step(self);

        self.set_password(NEW_USER, "second");
        end_step(self);
        self.delete_the_old_user_too_early();

        for id in &nodes {
            self.set_jaas(*id, NEW_USER, "second");
        }
        self.roll(&nodes);
        end_step(self);

        for user in ["broker", "controller-1", "controller-2", "controller-3"] {
            self.follow(RETIRE_PASSWORD, &[("OLD_USER", user)]);
        }
        // After a deletion of the users, this start could fail.
        self.roll(&BROKERS[..1]);
        end_step(self);
    }

    fn delete_the_old_user_too_early(&mut self) {
        let leader = self.leader();
        self.delete_user("broker");
        self.until_reported("Brokers 100, 101, 102 use the SCRAM user 'broker', whose credentials");
        self.until_answer(leader, "no");

        // "Restore the password of the brokers". Nobody can tell that the password is the same.
        let [first, ..] = BROKERS;
        self.set_jaas(first, NEW_USER, "second");
        self.roll(&[first]);
        self.restore_password("broker", &password("broker"));
        self.until_reported("Brokers 101, 102 use the SCRAM user 'broker', whose password has");
        self.until_answer(leader, "unknown");
    }

    /// Against the guide, but the restarts that the finding asks for must be possible.
    fn change_the_passwords_of_the_controllers(&mut self) {
        let controllers = self.controllers();
        for id in &controllers {
            let user = self.user(*id);
            self.set_password(&user, "changed");
            self.set_jaas(*id, &user, "changed");
            self.until_reported(&format!(
                "Voter {id} uses a password that no longer matches"
            ));
        }

        let leader = self.leader();
        let text = self.until_answer(leader, "no");
        assert!(text.contains(phrase("unable to form a majority")), "{text}");
        self.roll(&controllers);
        self.follow(UNTIL_HEALTHY, &[]);
    }

    fn rotate_the_passwords_of_client_configs(&mut self) {
        self.follow(UNTIL_PROTECTED, &[]);
        let controllers = self.controllers();

        // A broken file changes nothing.
        let leader = self.leader();
        self.write(
            &format!("querier-{leader}.properties"),
            "security.protocol=SASL_SSL",
        );
        self[leader].until_says(KEPT);
        self.follow(UNTIL_PROTECTED, &[]);

        self.set_password(QUERIER, "second");
        for id in &controllers {
            self.write_querier_config(*id, "second");
        }
        for id in &controllers {
            until("the reload", TIMEOUT, || {
                !self[*id].lines_with(RELOADED).is_empty()
            });
        }
        self.follow(UNTIL_PROTECTED, &[]);
        assert_eq!(self[leader].lines_with(KEPT).len(), 1);

        self.set_password(OPERATOR, "second");
        self.write_operator_config("second");
        self.save_profile();
        self.follow(UNTIL_HEALTHY, &[]);
    }
}
