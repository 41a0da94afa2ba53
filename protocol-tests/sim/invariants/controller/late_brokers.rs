//! A broker that has sent a new controller no heartbeat is not fenced within a quarter of a session
//! after it has fetched or answered a probe. That ends 30 s after the activation, and when another
//! incarnation tries to register. `world/late_brokers.rs` checks that it ends in time.

use kraftd_core::controller::brokers::late_brokers::LivenessProbe;

use super::{Decision, Soft, model};

pub(crate) const FIRST_SESSION_MS_MAX: u64 = 30_000;
pub(crate) const EXTENDED: &str = "first session of a late broker extended";

pub(super) fn answered(it: &mut Decision<'_>, soft: &mut Soft, probe: &LivenessProbe) {
    let broker = model::broker(it.before, probe.broker.0);
    if broker.is_some_and(|broker| broker.epoch == probe.epoch) {
        note_sign_of_life(it, soft, probe.broker.0);
    }
}

pub(super) fn note_sign_of_life(it: &mut Decision<'_>, soft: &mut Soft, id: i32) {
    let (now, session_ms) = (it.now.instant.0, it.settings.session_timeout_ms);

    // After the end of the session, the controller may have decided the fencing already.
    let session = soft.first_sessions.get_mut(&id);
    let Some(session) = session.filter(|session| now <= session.lasts_until) else {
        return;
    };

    let limit = session.began_at + FIRST_SESSION_MS_MAX;
    session.lasts_until = session.lasts_until.max(limit.min(now + session_ms / 4));
    if now > session.began_at + session_ms {
        it.count(EXTENDED);
    }
}

pub(super) fn is_extended(it: &Decision<'_>, soft: &Soft, id: i32) -> bool {
    let session = soft.first_sessions.get(&id);
    session.is_some_and(|session| it.now.instant.0 <= session.lasts_until)
}
