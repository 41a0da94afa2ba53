//! The address and the login in a printed command.

use kraftd_core::controller::safeguards::SafeguardPolicy;
use kraftd_core::image::Image;
use kraftd_core::node::Replica;
use kraftd_core::records::Endpoint;
use kraftd_core::types::SecurityProtocol;
use kraftd_core::types::features::METADATA_VERSION;
use kraftd_core::types::shell::CommandLine;

/// metadata.version 4.2-IV0.
const KAFKA_4_2: i16 = 28;
const PLAINTEXT: i16 = SecurityProtocol::Plaintext.id();

/// A file with which kraftd has connected.
#[derive(Clone, Debug)]
pub struct Login {
    pub file: String,
    pub protocol: SecurityProtocol,
    /// Kafka's tools cannot log in with a `server.properties`.
    pub is_of_node: bool,
}

impl Login {
    /// In place of a file that only the user knows.
    pub const UNKNOWN_FILE: &str = "CLIENT_PROPERTIES";

    fn file_for_kafka(&self) -> Option<&str> {
        let file = if self.is_of_node {
            Self::UNKNOWN_FILE
        } else {
            &self.file
        };
        (self.protocol != SecurityProtocol::Plaintext).then_some(file)
    }
}

/// How the user has reached the cluster. Printed commands connect in the same way.
#[derive(Debug)]
pub struct Connection {
    /// The options and values of kraftd's command line that name the cluster.
    pub options: Vec<String>,
    /// The value of `--bootstrap-server`.
    pub brokers: Option<String>,
    pub broker_login: Option<Login>,
    pub controller_login: Option<Login>,
}

impl Connection {
    pub const UNKNOWN: &Self = &Self {
        options: Vec::new(),
        brokers: None,
        broker_login: None,
        controller_login: None,
    };

    /// An address of the brokers, and the file that the address needs.
    fn to_brokers(&self, image: Option<&Image>) -> (String, Option<&str>) {
        let login = self.broker_login.as_ref();
        let own_file = login.and_then(Login::file_for_kafka);
        if let Some(address) = &self.brokers {
            return (address.clone(), own_file);
        }
        let own = login.map_or(PLAINTEXT, |it| it.protocol.id());
        let brokers = image.into_iter().flat_map(|it| it.brokers().values());
        let sick = image.map(SafeguardPolicy::sick_brokers).unwrap_or_default();
        let endpoints = brokers
            .filter(|it| it.is_active() && !sick.contains(it.id.0))
            .flat_map(|it| &it.endpoints);
        let best = endpoints.min_by_key(|one| {
            (
                one.security_protocol != own,
                is_for_brokers(one),
                is_secure(one),
            )
        });
        let Some(best) = best else {
            return ("HOST:PORT".to_owned(), own_file);
        };
        let file = match best.security_protocol == own {
            true => own_file,
            false => is_secure(best).then_some(Login::UNKNOWN_FILE),
        };
        (Replica::address(&best.host, best.port), file)
    }
}

/// The metadata does not say which listener the followers use, but its name often does.
fn is_for_brokers(endpoint: &Endpoint) -> bool {
    let name = endpoint.name.to_uppercase();
    ["REPL", "INTER", "BROKER", "PEER"]
        .iter()
        .any(|part| name.contains(part))
}

const fn is_secure(endpoint: &Endpoint) -> bool {
    endpoint.security_protocol != PLAINTEXT
}

/// Where commands find the cluster.
#[derive(Clone, Copy, Debug)]
pub enum Bootstrap<'a> {
    /// In the shell's variable `BOOTSTRAP`.
    Variable,
    /// The same, with the file in `COMMAND_CONFIG` if that variable is set.
    VariableWithLogin,
    /// Where the user has, or else at an active broker of this metadata.
    In(Option<&'a Image>, &'a Connection),
}

impl<'a> Bootstrap<'a> {
    /// For a reader of the page or the API.
    pub const fn of(image: &'a Image) -> Self {
        Self::In(Some(image), Connection::UNKNOWN)
    }

    /// For a script that runs later.
    pub fn of_script(image: &Image) -> Self {
        match image
            .brokers()
            .values()
            .flat_map(|it| &it.endpoints)
            .any(is_secure)
        {
            true => Self::VariableWithLogin,
            false => Self::Variable,
        }
    }

    const fn connection(self) -> &'a Connection {
        match self {
            Self::In(_, connection) => connection,
            _ => Connection::UNKNOWN,
        }
    }

    /// The start of a command that connects to a broker.
    pub(super) fn at_brokers(self, start: &'static str) -> CommandLine {
        const OPTION: &str = "--bootstrap-server";
        let (tool, config) = (CommandLine::new(start), self.config_option(start));
        match self {
            Self::Variable => tool.variable(OPTION, "BOOTSTRAP"),
            Self::VariableWithLogin => Self::Variable
                .at_brokers(start)
                .variable_if_set(config, "COMMAND_CONFIG"),
            Self::In(_, it) if is_own(start) && !it.options.is_empty() => tool.args(&it.options),
            Self::In(image, connection) => {
                let (address, file) = connection.to_brokers(image);
                tool.option(OPTION, address).option_if(config, file)
            }
        }
    }

    /// The start of a command that connects to a controller.
    pub(super) fn at_controller(self, start: &'static str, address: &str) -> CommandLine {
        let file = match &self.connection().controller_login {
            Some(login) if is_own(start) => Some(&*login.file),
            _ => self.controller_file(),
        };
        let tool = CommandLine::new(start).option("--bootstrap-controller", address);
        tool.option_if(self.config_option(start), file)
    }

    /// The start of a command that connects to the active controller.
    pub(super) fn at_quorum(self, start: &'static str) -> CommandLine {
        const OPTION: &str = "--bootstrap-controller";
        let Self::In(image, connection) = self else {
            let tool = CommandLine::new(start).variable(OPTION, "CONTROLLERS");
            return tool.variable_if_set(self.config_option(start), "CONTROLLER_CONFIG");
        };
        let given = connection
            .options
            .iter()
            .skip_while(|it| *it != OPTION)
            .nth(1);
        let controllers = image.into_iter().flat_map(|it| it.controllers().values());
        let endpoints = controllers.filter_map(|it| it.endpoints.first());
        let known = Vec::from_iter(endpoints.map(|it| Replica::address(&it.host, it.port)));
        match given {
            Some(address) => self.at_controller(start, address),
            None if known.is_empty() => self.at_controller(start, "HOST:PORT"),
            None => self.at_controller(start, &known.join(",")),
        }
    }

    /// Two tools have `--command-config` only from Kafka 4.2 on, which deprecates their old option.
    fn config_option(self, start: &str) -> &'static str {
        let level = match self {
            Self::In(Some(image), _) => image.features().level(METADATA_VERSION),
            _ => 0,
        };
        match start {
            "kafka-leader-election.sh" if level < KAFKA_4_2 => "--admin.config",
            "kafka-cluster.sh unregister" => "-c",
            _ => "--command-config",
        }
    }

    /// The file that Kafka's tools need at a controller.
    pub(super) fn controller_file(self) -> Option<&'a str> {
        self.connection()
            .controller_login
            .as_ref()?
            .file_for_kafka()
    }
}

fn is_own(start: &str) -> bool {
    start.starts_with("kraftd ")
}
