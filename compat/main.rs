// kraftd with real Kafka processes. Each scenario starts what it needs and stops it.
//
// `COMPAT=full` selects the long form, with further rows in the tables of many tests.
// `COMPAT_CONTROLLER=java` runs the scenarios with Java's controller instead of kraftd, which
// tests the scenarios themselves.
//
// This file is the program of CI. The four programs beside it include it, so its comments cannot
// be documentation. Each test names its program with an attribute of `protocol-tests/runs/`.

mod agreement;
mod brokers;
mod commands;
mod differential;
mod files;
mod harness;
mod memory;
mod mistakes;
mod platforms;
mod quorum;
mod secure;
mod sick;
mod slips;
mod twins;
