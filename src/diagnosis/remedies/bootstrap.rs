//! Chooses the bootstrap address and the client config file for a command that kraftd prints.

use kraftd_core::controller::protections::ProtectionPolicy;
use kraftd_core::image::Image;
use kraftd_core::records::Endpoint;
use kraftd_core::types::SecurityProtocol;
use kraftd_core::types::features::METADATA_VERSION;
use kraftd_core::types::shell::CommandLine;

/// The feature level of `metadata.version` 4.2-IV0.
const METADATA_VERSION_4_2: i16 = 28;
const PLAINTEXT: i16 = SecurityProtocol::Plaintext.id();

/// A config file with which kraftd has connected to the cluster.
#[derive(Clone, Debug)]
pub struct ClientConfigFile {
    pub file: String,
    pub protocol: SecurityProtocol,
    /// Whether the file is a node's `server.properties`, with which Kafka's tools cannot connect.
    pub is_server_properties: bool,
}

impl ClientConfigFile {
    /// The placeholder that a printed command has instead of a client config file, if kraftd does
    /// not know a suitable file.
    pub const UNKNOWN_FILE: &str = "CLIENT_PROPERTIES";

    /// The file to pass to Kafka's tools, or `None` if they need none.
    fn file_for_kafka_tools(&self) -> Option<&str> {
        let file = if self.is_server_properties {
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
    /// The options, with their values, with which the user has told kraftd which cluster to connect
    /// to.
    pub options: Vec<String>,
    /// The value of `--bootstrap-server`.
    pub bootstrap_server: Option<String>,
    pub broker_config: Option<ClientConfigFile>,
    pub controller_config: Option<ClientConfigFile>,
}

impl Connection {
    pub const UNKNOWN: &Self = &Self {
        options: Vec::new(),
        bootstrap_server: None,
        broker_config: None,
        controller_config: None,
    };

    /// A broker address for a command, and the client config file that this address needs.
    fn broker_address_and_config(&self, image: Option<&Image>) -> (String, Option<&str>) {
        let config = self.broker_config.as_ref();
        let user_config_file = config.and_then(ClientConfigFile::file_for_kafka_tools);
        if let Some(address) = &self.bootstrap_server {
            return (address.clone(), user_config_file);
        }

        // Prefer a listener with the security protocol that the user has connected with. Among
        // equals, prefer a listener that is not inter-broker, and then a PLAINTEXT listener.
        let user_protocol = config.map_or(PLAINTEXT, |config| config.protocol.id());
        let brokers = image.into_iter().flat_map(|image| image.brokers().values());
        let sick_brokers = image
            .map(ProtectionPolicy::sick_brokers)
            .unwrap_or_default();
        let endpoints = brokers
            .filter(|broker| broker.is_active() && !sick_brokers.contains(broker.id.0))
            .flat_map(|broker| &broker.endpoints);
        let best_endpoint = endpoints.min_by_key(|endpoint| {
            (
                endpoint.security_protocol != user_protocol,
                seems_inter_broker(endpoint),
                is_secure(endpoint),
            )
        });
        let Some(best_endpoint) = best_endpoint else {
            return ("HOST:PORT".to_owned(), user_config_file);
        };

        let file = if best_endpoint.security_protocol == user_protocol {
            user_config_file
        } else {
            is_secure(best_endpoint).then_some(ClientConfigFile::UNKNOWN_FILE)
        };
        (best_endpoint.address().to_string(), file)
    }
}

/// Whether an endpoint is probably the inter-broker listener. The metadata does not say that, but
/// the listener's name often does.
fn seems_inter_broker(endpoint: &Endpoint) -> bool {
    let name = endpoint.name.to_uppercase();
    ["REPL", "INTER", "BROKER", "PEER"]
        .iter()
        .any(|part| name.contains(part))
}

const fn is_secure(endpoint: &Endpoint) -> bool {
    endpoint.security_protocol != PLAINTEXT
}

/// Where a printed command gets the address of the cluster from.
#[derive(Clone, Copy, Debug)]
pub enum Bootstrap<'a> {
    /// The command takes the address from the shell variable `BOOTSTRAP`.
    Variable,
    /// The command takes the address from `BOOTSTRAP`, and the client config file from
    /// `COMMAND_CONFIG` if that variable is set.
    VariableWithConfig,
    /// The command contains the address that the user gave, or else the address of an active broker
    /// in the image.
    Address(Option<&'a Image>, &'a Connection),
}

impl<'a> Bootstrap<'a> {
    /// Takes the address from the brokers' registrations. This is for the status page and the API,
    /// where kraftd does not know how the reader connects.
    pub const fn from_metadata(image: &'a Image) -> Self {
        Self::Address(Some(image), Connection::UNKNOWN)
    }

    /// Takes the address from a shell variable, for a script that runs later. If any broker has a
    /// listener other than PLAINTEXT, the client config file comes from a variable too.
    pub fn for_script(image: &Image) -> Self {
        let mut endpoints = image
            .brokers()
            .values()
            .flat_map(|broker| &broker.endpoints);
        if endpoints.any(is_secure) {
            Self::VariableWithConfig
        } else {
            Self::Variable
        }
    }

    const fn connection(self) -> &'a Connection {
        match self {
            Self::Address(_, connection) => connection,
            _ => Connection::UNKNOWN,
        }
    }

    /// A command line for `program` with only the options that connect it to a broker.
    pub(super) fn command_for_brokers(self, program: &'static str) -> CommandLine {
        const BOOTSTRAP_OPTION: &str = "--bootstrap-server";
        let tool = CommandLine::new(program);
        let config_option = self.config_option(program);
        match self {
            Self::Variable => tool.variable(BOOTSTRAP_OPTION, "BOOTSTRAP"),
            Self::VariableWithConfig => Self::Variable
                .command_for_brokers(program)
                .variable_if_set(config_option, "COMMAND_CONFIG"),
            Self::Address(_, connection)
                if is_kraftd(program) && !connection.options.is_empty() =>
            {
                tool.args(&connection.options)
            }
            Self::Address(image, connection) => {
                let (address, file) = connection.broker_address_and_config(image);
                tool.option(BOOTSTRAP_OPTION, address)
                    .option_if(config_option, file)
            }
        }
    }

    /// A command line for `program` with only the options that connect it to the controller at
    /// `address`.
    pub(super) fn command_for_controller(
        self,
        program: &'static str,
        address: &str,
    ) -> CommandLine {
        // Unlike Kafka's tools, kraftd can also connect with a `server.properties`.
        let file = match &self.connection().controller_config {
            Some(config) if is_kraftd(program) => Some(&*config.file),
            _ => self.controller_config_file(),
        };
        let tool = CommandLine::new(program).option("--bootstrap-controller", address);
        tool.option_if(self.config_option(program), file)
    }

    /// A command line for `program` with only the options that connect it to the active controller.
    pub(super) fn command_for_active_controller(self, program: &'static str) -> CommandLine {
        const BOOTSTRAP_OPTION: &str = "--bootstrap-controller";
        let Self::Address(image, connection) = self else {
            let tool = CommandLine::new(program).variable(BOOTSTRAP_OPTION, "CONTROLLERS");
            return tool.variable_if_set(self.config_option(program), "CONTROLLER_CONFIG");
        };

        let user_address = connection
            .options
            .iter()
            .skip_while(|option| *option != BOOTSTRAP_OPTION)
            .nth(1);
        let controllers = image
            .into_iter()
            .flat_map(|image| image.controllers().values());
        let endpoints = controllers.filter_map(|controller| controller.endpoints.first());
        let registered_addresses =
            Vec::from_iter(endpoints.map(|endpoint| endpoint.address().to_string()));
        match user_address {
            Some(address) => self.command_for_controller(program, address),
            None if registered_addresses.is_empty() => {
                self.command_for_controller(program, "HOST:PORT")
            }
            None => self.command_for_controller(program, &registered_addresses.join(",")),
        }
    }

    /// The option with which `program` takes a client config file. `kafka-leader-election.sh` and
    /// `kafka-cluster.sh unregister` have `--command-config` only since Kafka 4.2, which deprecates
    /// their old options.
    fn config_option(self, program: &str) -> &'static str {
        let metadata_version = match self {
            Self::Address(Some(image), _) => image.features().level(METADATA_VERSION),
            _ => 0,
        };
        match program {
            "kafka-leader-election.sh" if metadata_version < METADATA_VERSION_4_2 => {
                "--admin.config"
            }
            "kafka-cluster.sh unregister" => "-c",
            _ => "--command-config",
        }
    }

    /// The client config file that Kafka's tools need to connect to a controller.
    pub(super) fn controller_config_file(self) -> Option<&'a str> {
        self.connection()
            .controller_config
            .as_ref()?
            .file_for_kafka_tools()
    }
}

fn is_kraftd(program: &str) -> bool {
    program.starts_with("kraftd ")
}
