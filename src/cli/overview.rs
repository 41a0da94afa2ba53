//! The commands in groups, each with an example, for `--help` and the man pages.

use std::fmt::Write as _;

use clap::{Arg, Command};

use super::fit::EXAMPLE_HEADING;

/// The headings of the groups, each followed by an example of each of its commands.
const GROUPED_EXAMPLES: &str = "\
Diagnose:
status --bootstrap-controller ctl-1:9093
history --bootstrap-controller ctl-1:9093 --topic orders --since 1h
access /var/lib/kafka --principal User:shop --operation Read --topic orders
can-stop --bootstrap-controller ctl-1:9093 --node 2 --wait 30m
plan --bootstrap-controller ctl-1:9093 --drain 4 --rollback back.json
rehearse /var/lib/kafka --config controller.properties
quorum --bootstrap-controller ctl-1:9093 --watch
protections --bootstrap-controller ctl-1:9093 --wait 3m
health --http 127.0.0.1:9404
profile save prod --bootstrap-server kafka-1:9092 --command-config admin.properties
Run:
observe --bootstrap-controller ctl-1:9093 --dir observer
start server.properties --http 127.0.0.1:9404
container --log-format json
Inspect:
state /var/lib/kafka configs/TOPIC:orders --at 2h
diff /var/lib/kafka --from 2026-12-24
dump /var/lib/kafka --topic orders --type config
check-config server.properties
fsck /var/lib/kafka
Back up and repair:
backup --bootstrap-controller ctl-1:9093 metadata.tgz
recover metadata.tgz --to /var/lib/kraftd/new
move old/1 --config old/1/server.properties --to new --voters 11@ctl-1:9093
apply new/node-11 /etc/kraftd/server.properties
elect --bootstrap-server kafka-1:9092 --topic orders
As kafka-storage.sh:
format -c server.properties -t q1Sh-9_ISia_zwGINzRvyQ --standalone
info -c server.properties
random-uuid
version-mapping -r 4.3
feature-dependencies -f kraft.version=1
About kraftd:
help json
version
completions bash
man /usr/local/share/man/man1";

/// Replaces the list of commands by groups. The options of `kraftd FILE` are those of `start`.
pub(super) fn group_commands(mut all: Command) -> Command {
    let mut list = String::new();
    for line in GROUPED_EXAMPLES.lines() {
        let name = line.split(' ').next().unwrap_or_default();
        let Some(command) = all.find_subcommand(name) else {
            // A line that names no command is a heading.
            let _ = write!(list, "\n{line}\n");
            continue;
        };
        let about = command.get_about().map(ToString::to_string);
        let _ = writeln!(list, "  {name:<22}{}", about.unwrap_or_default());

        let mut example = format!("{EXAMPLE_HEADING}\n  kraftd {line}");
        let is_address = |argument: &Arg| argument.get_id() == "bootstrap_controller";
        if command.get_arguments().any(is_address) {
            example += "\n\nConnection options can also come from a profile, or from environment \
                        variables such as KRAFTD_BOOTSTRAP_CONTROLLER and KRAFTD_COMMAND_CONFIG.";
        }
        all = all.mut_subcommand(name, |command| command.after_help(example));
    }

    all.override_usage(
        "kraftd COMMAND [OPTIONS]\n       kraftd FILE [OPTIONS]    (the same as kraftd start FILE)",
    )
    .help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n{list}\n\
             `kraftd help COMMAND` shows its options and an example.\n"
    ))
    .arg_required_else_help(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_in_a_group_with_a_valid_example() {
        let all = super::super::command();
        let examples = GROUPED_EXAMPLES.lines().filter(|it| !it.ends_with(':'));
        assert_eq!(examples.clone().count(), all.get_subcommands().count());
        for example in examples {
            let words = ["kraftd"].into_iter().chain(example.split(' '));
            let parsed = all.clone().try_get_matches_from(words).unwrap();
            assert_eq!(parsed.subcommand_name(), example.split(' ').next());
        }
        let help = all.clone().render_long_help().to_string();
        assert!(
            help.contains("\nDiagnose:\n  status ") && !help.contains("--accept-lost"),
            "{help}"
        );
    }
}
