//! Fuzz targets for the parsers of outside bytes. `make fuzz` builds this program with libFuzzer;
//! the variable `FUZZ` names the target, whose seeds go to the folder `CORPUS`. Without the feature
//! `fuzz`, the program only runs the seeds of all targets.

#![cfg_attr(feature = "fuzz", no_main)]
#![allow(clippy::unwrap_used, reason = "a panic is how a target reports")]

mod backups;
mod fixtures;
mod frames;
mod image_ops;
mod logins;
mod records;
mod tls;

struct Target {
    name: &'static str,
    /// Inputs from `fixtures/`.
    seeds: fn() -> Vec<Vec<u8>>,
    /// Returns whether the input was valid.
    run: fn(&[u8]) -> bool,
}

const fn target(name: &'static str, seeds: fn() -> Vec<Vec<u8>>, run: fn(&[u8]) -> bool) -> Target {
    Target { name, seeds, run }
}

static TARGETS: [Target; 12] = [
    target("certificates", tls::chains, tls::certificates),
    target("jks", tls::jks_stores, tls::jks),
    target("pkcs12", tls::pkcs12_stores, tls::pkcs12),
    target("pem", tls::pem_texts, tls::pem),
    target("jaas", logins::jaas_texts, logins::jaas),
    target("tokens", logins::token_texts, logins::tokens),
    target("sasl", logins::sasl_messages, logins::sasl),
    target("frames", frames::seeds, frames::run),
    target("batches", records::logs, records::batches),
    target("record", records::values, records::record),
    target("image_ops", image_ops::seeds, image_ops::run),
    target("backups", backups::seeds, backups::run),
];

impl Target {
    /// Seeds that no parser accepts would leave the fuzzer at the first check.
    fn checked_seeds(&self) -> Vec<Vec<u8>> {
        let seeds = (self.seeds)();
        let valid = seeds.iter().filter(|it| (self.run)(it)).count();
        eprintln!("{}: {valid} of {} seeds are valid", self.name, seeds.len());
        assert!(valid > 0);
        seeds
    }
}

#[cfg(feature = "fuzz")]
static CHOSEN: std::sync::LazyLock<&Target> = std::sync::LazyLock::new(|| {
    let name = std::env::var("FUZZ").unwrap_or_default();
    TARGETS
        .iter()
        .find(|it| it.name == name)
        .unwrap_or_else(|| {
            let names = Vec::from_iter(TARGETS.iter().map(|it| it.name));
            eprintln!(
                "There is no fuzz target \"{name}\". Choose from: {}",
                names.join(" ")
            );
            std::process::exit(2)
        })
});

#[cfg(feature = "fuzz")]
libfuzzer_sys::fuzz_target!(
    init: if let Ok(folder) = std::env::var("CORPUS") {
        for (number, seed) in CHOSEN.checked_seeds().iter().enumerate() {
            std::fs::create_dir_all(&folder).unwrap();
            std::fs::write(format!("{folder}/seed-{number}"), seed).unwrap();
        }
    },
    |bytes: &[u8]| {
        (CHOSEN.run)(bytes);
    }
);

#[cfg(not(feature = "fuzz"))]
fn main() {
    for target in &TARGETS {
        target.checked_seeds();
    }
}
