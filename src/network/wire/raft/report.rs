//! The refusals, findings, protections and credentials in a node's local status.

use std::sync::Arc;

use kraftd_core::records::rpc;
use kraftd_core::types::credentials::{
    AuthorityId, Credential, CredentialReport, CredentialState, CredentialUse, TruststoreDigest,
};
use kraftd_core::types::protection::{Protection, ProtectionState, ProtectionStatus};
use kraftd_core::types::report::{
    Attempt, NodeReport, OwnFinding, Refusal, Stage, TopicDigest, Volume,
};
use kraftd_core::types::{NodeId, Offset, Timestamp};

/// Creates a status message in which only the fields of `report` are set.
pub(super) fn encode(report: NodeReport) -> rpc::LocalStatus {
    let refusals = report.refusals.into_iter();
    let refusals = refusals.map(|refusal| rpc::ViewedRefusal {
        stage: refusal.attempt.stage as i8,
        listener: refusal.attempt.listener,
        address: refusal.attempt.address,
        principal: refusal.attempt.principal,
        node: refusal.attempt.node.unwrap_or(NodeId::NONE).0,
        reason: refusal.attempt.reason,
        count: refusal.count.cast_signed(),
        first_ms: refusal.first.0,
        last_ms: refusal.last.0,
        goes_on: refusal.goes_on,
        is_rest: refusal.is_rest,
        ..Default::default()
    });

    let findings = report.findings.into_iter();
    let findings = findings.map(|finding| rpc::ViewedFinding {
        check: finding.check,
        severity: finding.severity,
        text: finding.text,
        advice: finding.advice,
        ..Default::default()
    });

    let protections = report.protections.into_iter();
    let protections = protections.map(|status| rpc::ViewedProtection {
        name: status.protection.name().to_owned(),
        state: status.state as i8,
        reason: status.reason,
        remedy: status.remedy,
        ..Default::default()
    });

    let settings = report.settings.into_iter();
    let settings = settings.map(|(key, value)| rpc::ViewedSetting {
        key,
        value,
        ..Default::default()
    });

    rpc::LocalStatus {
        settings: settings.collect(),
        has_brokers: report.brokers.is_some(),
        brokers: report.brokers.iter().flatten().map(|id| id.0).collect(),
        // 0 stands for an unknown uptime.
        uptime_ms: report.uptime_ms.map_or(0, |ms| ms.max(1).cast_signed()),
        is_stopping: report.is_stopping,
        kraftd_voters: report.kraftd_voters.iter().map(|id| id.0).collect(),
        held_voters: report.held_voters.iter().map(|id| id.0).collect(),
        volume_bytes: report.volume.map_or(0, |volume| volume.total),
        free_bytes: report.volume.map_or(0, |volume| volume.free),
        topics_sum: report.topics.map_or(0, |digest| digest.sum),
        topics_from: report.topics.map_or(0, |digest| digest.from.0),
        topics_to: report.topics.map_or(0, |digest| digest.to.0),
        protections: protections.collect(),
        refusals: refusals.collect(),
        findings: findings.collect(),
        ..encode_credentials(&report.credentials)
    }
}

fn encode_credentials(report: &CredentialReport) -> rpc::LocalStatus {
    let numbers = |ids: &[AuthorityId]| ids.iter().map(|id| id.0).collect();
    let credentials = report.in_use.iter().map(|used| rpc::ViewedCredential {
        nodes: used.nodes.iter().map(|id| id.0).collect(),
        listener: used.credential.listener.clone(),
        name: used.credential.name.clone(),
        state: used.credential.state as i8,
        authorities: numbers(&used.credential.authorities),
        ..Default::default()
    });

    let truststores = report.truststores.iter();
    let truststores = truststores.map(|truststore| rpc::ViewedTruststore {
        listener: truststore.listener.clone(),
        checks_clients: truststore.checks_clients,
        authorities: numbers(&truststore.authorities),
        ..Default::default()
    });

    rpc::LocalStatus {
        credentials: credentials.collect(),
        truststores: truststores.collect(),
        ..Default::default()
    }
}

/// A credential in a state that only a later release knows is left out.
fn decode_credentials(view: &rpc::LocalStatus) -> CredentialReport {
    let ids = |numbers: &[i64]| numbers.iter().copied().map(AuthorityId).collect();
    let in_use = view.credentials.iter().filter_map(|viewed| {
        let mut states = CredentialState::ALL.into_iter();
        Some(CredentialUse {
            nodes: viewed.nodes.iter().copied().map(NodeId).collect(),
            credential: Credential {
                listener: viewed.listener.clone(),
                name: viewed.name.clone(),
                state: states.find(|state| *state as i8 == viewed.state)?,
                authorities: ids(&viewed.authorities),
            },
        })
    });

    let truststores = view.truststores.iter().map(|viewed| TruststoreDigest {
        listener: viewed.listener.clone(),
        checks_clients: viewed.checks_clients,
        authorities: ids(&viewed.authorities),
    });
    CredentialReport {
        in_use: in_use.collect(),
        truststores: truststores.collect(),
    }
}

/// Reads the node's report from a status message. An unknown stage, from a later release, counts as
/// the first stage.
pub(super) fn decode(view: &rpc::LocalStatus) -> NodeReport {
    let stage = |number| Stage::ALL.into_iter().find(|stage| *stage as i8 == number);
    let refusals = view.refusals.iter().cloned().map(|refusal| Refusal {
        controller: NodeId(view.node.id),
        attempt: Attempt {
            stage: stage(refusal.stage).unwrap_or_default(),
            listener: refusal.listener,
            address: refusal.address,
            principal: refusal.principal,
            node: (refusal.node >= 0).then_some(NodeId(refusal.node)),
            reason: refusal.reason,
        },
        count: refusal.count.cast_unsigned(),
        first: Timestamp(refusal.first_ms),
        last: Timestamp(refusal.last_ms),
        goes_on: refusal.goes_on,
        is_rest: refusal.is_rest,
    });

    let findings = view.findings.iter().cloned().map(|finding| OwnFinding {
        check: finding.check,
        severity: finding.severity,
        text: finding.text,
        advice: finding.advice,
    });

    // A protection or a state that only a later release knows is left out.
    let protections = view.protections.iter().cloned().filter_map(|viewed| {
        let mut protections = Protection::ALL.into_iter();
        let mut states = ProtectionState::ALL.into_iter();
        Some(ProtectionStatus {
            protection: protections.find(|known| known.name() == viewed.name)?,
            state: states.find(|known| *known as i8 == viewed.state)?,
            reason: viewed.reason,
            remedy: viewed.remedy,
        })
    });

    let settings = view.settings.iter().cloned();
    let brokers = view.brokers.iter().copied().map(NodeId);
    NodeReport {
        brokers: view.has_brokers.then(|| brokers.collect()),
        uptime_ms: (view.uptime_ms > 0).then_some(view.uptime_ms.unsigned_abs()),
        is_stopping: view.is_stopping,
        kraftd_voters: view.kraftd_voters.iter().copied().map(NodeId).collect(),
        held_voters: view.held_voters.iter().copied().map(NodeId).collect(),
        volume: (view.volume_bytes > 0).then_some(Volume {
            total: view.volume_bytes,
            free: view.free_bytes,
        }),
        topics: (view.topics_to > 0).then_some(TopicDigest {
            sum: view.topics_sum,
            from: Offset(view.topics_from),
            to: Offset(view.topics_to),
        }),
        settings: settings.map(|known| (known.key, known.value)).collect(),
        protections: protections.collect(),
        refusals: refusals.collect(),
        findings: findings.collect(),
        credentials: Arc::new(decode_credentials(view)),
    }
}
