//! The hints for words of a command line that are neither a command, an option nor a file.

use std::ffi::OsString;
use std::path::Path;

use kraftd_core::types::{OneLine, edit_distance};

/// Words that a Kafka operator may try, and what does that job. A tool of Kafka is listed without
/// `kafka-` and `.sh`.
const ALTERNATIVES: [(&[&str], &str); 16] = [
    (
        &["restore", "import"],
        "`kraftd recover BACKUP --to NEW_DIR` restores a backup",
    ),
    (
        &["snapshot", "export"],
        "`kraftd backup SOURCE FILE` writes the metadata to a file",
    ),
    (
        &["topics", "topic", "partitions"],
        "kafka-topics.sh manages topics, and `kraftd state SOURCE topics` lists them",
    ),
    (
        &["configs", "config"],
        "kafka-configs.sh changes dynamic configs, `kraftd state SOURCE configs` lists them, and \
         `kraftd check-config FILE` checks a server.properties",
    ),
    (
        &["validate", "verify"],
        "`kraftd check-config FILE` checks a server.properties, and `kraftd fsck DIR` a log \
         directory",
    ),
    (
        &["acls", "acl"],
        "kafka-acls.sh manages ACLs, and `kraftd state SOURCE acls` lists them",
    ),
    (
        &["features", "upgrade"],
        "kafka-features.sh changes feature levels, and `kraftd state SOURCE features` shows them",
    ),
    (
        &["cluster", "brokers"],
        "`kraftd state SOURCE brokers` lists the brokers, and kafka-cluster.sh unregisters one",
    ),
    (
        &["metadata-quorum", "add-controller", "remove-controller"],
        "kafka-metadata-quorum.sh adds and removes voters, and \
         `kraftd quorum --bootstrap-controller HOST:PORT` describes the quorum",
    ),
    (
        &["metadata-shell", "shell", "describe", "list"],
        "`kraftd state SOURCE` shows the metadata, with the paths of kafka-metadata-shell.sh",
    ),
    (
        &["dump-log", "log", "logs"],
        "`kraftd dump PATH` prints the metadata log",
    ),
    (
        &["reassign-partitions", "reassign", "rebalance", "drain"],
        "`kraftd plan SOURCE --balance` or `kraftd plan SOURCE --drain 4` prints a reassignment, \
         and kafka-reassign-partitions.sh executes it",
    ),
    (
        &["leader-election", "election"],
        "kafka-leader-election.sh elects preferred leaders, and \
         `kraftd elect --bootstrap-server HOST:PORT` compares the replicas of offline partitions",
    ),
    (
        &["storage", "init"],
        "the commands of kafka-storage.sh need no prefix, as in \
         `kraftd format --config FILE --cluster-id ID --standalone`",
    ),
    (
        &["server-start", "run", "serve"],
        "`kraftd start FILE` runs a controller",
    ),
    (
        &["server-stop", "stop", "restart"],
        "SIGTERM stops a controller cleanly, and \
         `kraftd can-stop --bootstrap-controller HOST:PORT --node 1` says whether that is safe",
    ),
];

/// The hint for a common mistake in a command line, such as node ids without `--node`; `None` if
/// there is no hint. `arguments` begin with the program's name.
pub(super) fn for_arguments(arguments: &[OsString], all: &clap::Command) -> Option<String> {
    // A word that is not UTF-8 can only be a path.
    let words = arguments.iter().skip(1).map(|word| word.to_str());
    let words: Vec<&str> = words.collect::<Option<_>>()?;
    let command = *words.first()?;

    // A word after a flag may be that flag's value.
    let awaits_value = |word: &str| word.starts_with('-') && !word.contains('=');
    let pairs = words.windows(2).filter(|pair| !awaits_value(pair[0]));
    let mut loose_words = pairs.map(|pair| pair[1]);
    let is_node_list = |word: &&str| {
        word.trim_matches(',')
            .split(',')
            .all(|id| id.parse::<u32>().is_ok())
            && !Path::new(word).exists()
    };

    match command {
        "can-stop" => {
            let loose_ids = Vec::from_iter(loose_words.filter(is_node_list));
            if loose_ids.is_empty() {
                return None;
            }

            // The hint must include the ids that already have a flag, or it would ask about fewer
            // nodes. That includes `--broker`, which users know from `status` and `history`, but
            // `can-stop` rejects.
            let flagged_ids = words.windows(2).filter_map(|pair| match pair {
                ["--node" | "--broker", ids] => Some(*ids),
                [_, word] => word
                    .strip_prefix("--node=")
                    .or_else(|| word.strip_prefix("--broker=")),
                _ => None,
            });
            let all = flagged_ids.chain(loose_ids).flat_map(|ids| ids.split(','));
            let ids = Vec::from_iter(all.filter(|id| !id.is_empty())).join(",");
            Some(format!(
                "node ids need their flag: write `--node {}`",
                OneLine(&ids)
            ))
        }
        // Users of kafka-metadata-quorum.sh are used to typing `describe`.
        "quorum" => loose_words.any(|word| word == "describe").then(|| {
            "`kraftd quorum` always describes the quorum: omit `describe` and its options"
                .to_owned()
        }),
        word => unknown_command(word, all),
    }
}

/// The message for `word`, or `None` if it is a command, an option or a path.
fn unknown_command(word: &str, all: &clap::Command) -> Option<String> {
    if word.starts_with('-') || all.find_subcommand(word).is_some() || Path::new(word).exists() {
        return None;
    }
    if let Some(alternative) = alternative(word) {
        let mut hint = format!("'{word}' is not a command: {alternative}");
        if alternative.contains("SOURCE") {
            hint += ". SOURCE is a log directory, a backup, or --bootstrap-controller HOST:PORT";
        }
        return Some(hint);
    }
    // A mistyped path is better explained by the error of reading it.
    if word.contains(['/', '.']) {
        return None;
    }

    let shown = OneLine(word);
    Some(match nearest_command(word, all) {
        Some(name) => format!("'{shown}' is not a command; did you mean the command '{name}'?"),
        None => {
            format!("'{shown}' is neither a command nor a file; `kraftd help` lists the commands")
        }
    })
}

/// The tool or command for the job that an operator means by `word`, such as `topics` or
/// `kafka-topics.sh`.
pub(super) fn alternative(word: &str) -> Option<&'static str> {
    let name = match word.strip_prefix("kafka-") {
        Some(tool) => tool.strip_suffix(".sh").unwrap_or(tool),
        None => word,
    };
    let (_, alternative) = ALTERNATIVES
        .iter()
        .find(|(words, _)| words.contains(&name))?;
    Some(alternative)
}

fn nearest_command<'a>(word: &str, all: &'a clap::Command) -> Option<&'a str> {
    let word = word.to_lowercase();
    let names = all.get_subcommands().map(clap::Command::get_name);
    let near = names.filter_map(|name| {
        // Swapped letters are a likelier mistake than two wrong ones.
        let is_swapped =
            name.len() == word.len() && word.chars().all(|letter| name.contains(letter));
        let is_other = !name.starts_with(&word) && !is_swapped;
        Some((edit_distance(name, &word, 2)?, is_other, name))
    });
    near.min().map(|(_, _, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_in_a_hint_parses() {
        let all = super::super::command();
        for (words, hint) in ALTERNATIVES {
            let hidden = words
                .iter()
                .find(|word| all.find_subcommand(word).is_some());
            assert_eq!(hidden, None);

            let commands = Vec::from_iter(hint.split('`').skip(1).step_by(2));
            assert!(!commands.is_empty(), "{hint}");
            for command in commands {
                let parsed = all.clone().try_get_matches_from(command.split(' '));
                let parsed = parsed.unwrap_or_else(|error| panic!("{command}: {error}"));
                assert_eq!(parsed.subcommand_name(), command.split(' ').nth(1));
            }
        }
    }
}
