//! Asks the brokers for their defaults of topic configs, which the metadata log does not have.

use std::sync::Arc;
use std::time::Duration;

use kraftd_common::layers::Question;
use kraftd_diagnosis::remedies::inheritance::ReportedDefaults;
use kraftd_network::client::brokers::{Pool, Target};
use tokio::time::timeout;

/// The defaults for topics, of those of `targets` that report them within `limit`.
pub async fn topic_defaults(
    pool: &Arc<Pool>,
    targets: &[Target],
    limit: Duration,
) -> ReportedDefaults {
    let query = |pool: Arc<Pool>, to: Target| async move {
        let effective_configs = Question {
            with_synonyms: false,
            ..Question::BROKER
        };
        let effective = pool.describe(&to, &effective_configs).await.ok()?;
        let with_synonyms = pool.describe(&to, &Question::BROKER).await.ok()?;
        Some((effective.broker, with_synonyms.broker))
    };
    let answers = pool.at_each(targets, |pool, to| timeout(limit, query(pool, to)));

    let mut defaults = ReportedDefaults::default();
    for (id, answer) in answers.await {
        if let Ok(Some((effective, with_synonyms))) = answer {
            defaults.add(id, &effective, &with_synonyms);
        }
    }
    defaults
}
