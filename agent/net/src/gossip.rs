//! Configures gossipsub: signing, validation, size limits, the mesh and peer scoring.

use std::{net::IpAddr, time::Duration};

use libp2p::{
    gossipsub::{
        Behaviour, ConfigBuilder, IdentityTransform, MaxCountSubscriptionFilter,
        MessageAuthenticity, MessageId, PeerScoreParams, PeerScoreThresholds, TopicScoreParams,
        ValidationMode, WhitelistSubscriptionFilter, score_parameter_decay,
    },
    identity::Keypair,
};

use crate::{
    config::NetError,
    limits::{
        GOSSIP_CONTROL_MESSAGES, GOSSIP_MESSAGES_PER_RPC, GOSSIP_OVERHEAD_BYTES, GOSSIP_PEER_QUEUE,
        GOSSIP_READ_SLACK_BYTES, NetLimits,
    },
    topic::{ProtocolNames, Topic},
};

/// Ignores subscriptions to any topic but ours, so that they take no memory.
pub(crate) type Filter = MaxCountSubscriptionFilter<WhitelistSubscriptionFilter>;
pub(crate) type Gossip = Behaviour<IdentityTransform, Filter>;

/// Length of a message id: 160 bits keep collisions out of reach and announcements short.
pub(crate) const GOSSIP_ID_BYTES: usize = 20;
/// The lowest score that the consumer (the agent) can give a peer, which is far below the graylist
/// threshold.
pub(crate) const APP_SCORE_MIN: f64 = -1000.0;
/// The highest score that the consumer can give. It outweighs one invalid message, but not two.
pub(crate) const APP_SCORE_MAX: f64 = 50.0;

/// Builds gossipsub, subscribed to the four topics and to relayed messages.
pub(crate) fn build(
    key: &Keypair,
    names: &ProtocolNames,
    limits: &NetLimits,
) -> Result<Gossip, NetError> {
    let to_error = |error: &dyn std::fmt::Display| NetError::Gossip(error.to_string());
    let config = settings(names, limits).build().map_err(|error| to_error(&error))?;
    let topics: Vec<_> =
        Topic::ALL.map(|topic| names.gossip(topic)).into_iter().chain([names.relay()]).collect();
    let filter = MaxCountSubscriptionFilter {
        filter: WhitelistSubscriptionFilter(topics.iter().map(|topic| topic.hash()).collect()),
        max_subscribed_topics: topics.len(),
        max_subscriptions_per_request: 2 * topics.len(),
    };

    let signed = MessageAuthenticity::Signed(key.clone());
    let mut gossip = Gossip::new_with_subscription_filter(signed, config, filter)
        .map_err(|error| to_error(&error))?;
    gossip.with_peer_score(scores(names), thresholds()).map_err(|error| to_error(&error))?;
    for topic in &topics {
        gossip.subscribe(topic).map_err(|error| to_error(&format!("{error:?}")))?;
    }
    Ok(gossip)
}

/// The gossipsub settings.
///
/// The mesh is small, with 3 to 5 peers, because gossipsub verifies each copy of a message before
/// it detects a duplicate. For the same reason, a message is published only to the mesh. IHAVE
/// announcements repair losses. They go to twelve other neighbours, which is usually all of them,
/// because a member that misses a plan blocks its cycles until their consents expire.
///
/// The message cache lasts 10 heartbeats, so the consumer can take 7 s to validate a message, and
/// it is still forwarded.
fn settings(names: &ProtocolNames, limits: &NetLimits) -> ConfigBuilder {
    let mut settings = ConfigBuilder::default();
    settings
        .validation_mode(ValidationMode::Strict)
        .validate_messages()
        // With the signer in the id, nobody can take over another's message, and the consumer can
        // rely on its `source`.
        .message_id_fn(|message| {
            let signer = message.source.map(|signer| signer.to_base58()).unwrap_or_default();
            content_id(&(signer + message.topic.as_str()), &message.data)
        })
        .max_transmit_size(
            limits.largest_gossip_bytes() + GOSSIP_OVERHEAD_BYTES + GOSSIP_READ_SLACK_BYTES,
        )
        .max_publish_messages(GOSSIP_MESSAGES_PER_RPC)
        .max_control_messages_sent(GOSSIP_CONTROL_MESSAGES)
        .connection_handler_queue_len(GOSSIP_PEER_QUEUE)
        .heartbeat_initial_delay(Duration::from_millis(100))
        .heartbeat_interval(Duration::from_millis(700))
        .history_length(10)
        .history_gossip(2)
        .duplicate_cache_time(Duration::from_secs(120))
        .mesh_n(3)
        .mesh_n_low(3)
        .mesh_n_high(5)
        .mesh_outbound_min(1)
        .retain_scores(2)
        .opportunistic_graft_peers(1)
        .gossip_lazy(12)
        .gossip_factor(0.0)
        .flood_publish(false)
        // On a busy machine a forwarded message may wait for its turn longer than the default 1 s.
        .forward_queue_duration(Duration::from_secs(3))
        .iwant_followup_time(Duration::from_secs(5))
        .prune_backoff(Duration::from_secs(20));

    for topic in Topic::ALL {
        let cap = limits.topic(topic).max_bytes + GOSSIP_OVERHEAD_BYTES;
        settings.max_transmit_size_for_topic(cap, names.gossip(topic).hash());
    }
    settings
}

/// Hashes a message's context and payload, so that repetitions have the same id.
fn content_id(context: &str, data: &[u8]) -> MessageId {
    let mut hasher = blake3::Hasher::new();
    hasher.update(context.as_bytes());
    hasher.update(&[0]);
    hasher.update(data);
    let mut id = [0; GOSSIP_ID_BYTES];
    hasher.finalize_xof().fill(&mut id);
    MessageId::new(&id)
}

/// The scores below which a peer is treated worse.
///
/// One invalid message on a topic of weight 1 costs 20 points, and good behaviour earns at most
/// 10.5 (see [`topic_scores`]). After one such message, a peer leaves the mesh and gets no
/// announcements. After two, it gets none of our messages. After three, it is graylisted and all
/// its gossip is ignored (3^2 x 20 = 180 > 120 + 10.5).
fn thresholds() -> PeerScoreThresholds {
    PeerScoreThresholds {
        gossip_threshold: -8.0,
        publish_threshold: -60.0,
        graylist_threshold: -120.0,
        // Peer exchange is not used, so this is higher than any score.
        accept_px_threshold: 1000.0,
        // About a minute in the mesh earns this. If the mesh's median is lower, better peers are
        // added.
        opportunistic_graft_threshold: 1.0,
    }
}

fn scores(names: &ProtocolNames) -> PeerScoreParams {
    let mut params = PeerScoreParams {
        topics: Topic::ALL.map(|topic| (names.gossip(topic).hash(), topic_scores(topic))).into(),
        topic_score_cap: 11.0,
        app_specific_weight: 1.0,
        // Five peers may share an IP address. Eight lose 90 points each, and nine are graylisted.
        ip_colocation_factor_weight: -10.0,
        ip_colocation_factor_threshold: 5.0,
        // The penalty for grafts during a back-off, and for unanswered IWANTs. An honest peer on a
        // bad connection causes up to six a minute, which are free. Ten cost 80 points.
        behaviour_penalty_weight: -5.0,
        behaviour_penalty_threshold: 6.0,
        behaviour_penalty_decay: score_parameter_decay(Duration::from_secs(60)),
        decay_interval: Duration::from_secs(1),
        decay_to_zero: 0.01,
        // A peer cannot clear its score by reconnecting within an hour.
        retain_score: Duration::from_secs(3600),
        // A slow peer is not hostile, so this penalty is small.
        slow_peer_weight: -0.1,
        slow_peer_threshold: 20.0,
        slow_peer_decay: 0.5,
        ..PeerScoreParams::default()
    };

    // Behind a Tor service every peer connects from this machine.
    let this_machine = [IpAddr::from([127, 0, 0, 1]), IpAddr::from([0, 0, 0, 0, 0, 0, 0, 1])];
    params.ip_colocation_factor_whitelist.extend(this_machine);
    params
}

/// The score parameters of a topic. P1 to P4 are their names in the gossipsub 1.1 specification.
///
/// Our topics have little traffic, so a lack of deliveries is not penalised (P3 and P3b are 0).
/// Time in the mesh earns up to 1.5 (P1), and first deliveries up to 2 (P2). `n` invalid messages
/// cost `20 * n^2` (P4), and are forgotten within about ten minutes. With the topics' weights, a
/// peer earns at most 3.5 x (1 + 1 + 0.5 + 0.5) = 10.5.
fn topic_scores(topic: Topic) -> TopicScoreParams {
    let topic_weight = match topic {
        Topic::Election | Topic::Plans => 1.0,
        Topic::Summaries | Topic::Receipts => 0.5,
    };
    TopicScoreParams {
        topic_weight,
        time_in_mesh_weight: 0.005,
        time_in_mesh_quantum: Duration::from_secs(1),
        time_in_mesh_cap: 300.0,
        first_message_deliveries_weight: 0.1,
        first_message_deliveries_decay: score_parameter_decay(Duration::from_secs(300)),
        first_message_deliveries_cap: 20.0,
        mesh_message_deliveries_weight: 0.0,
        mesh_failure_penalty_weight: 0.0,
        invalid_message_deliveries_weight: -20.0,
        invalid_message_deliveries_decay: score_parameter_decay(Duration::from_secs(600)),
        ..TopicScoreParams::default()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_settings_and_scores_pass_the_upstream_checks() {
        let key = Keypair::ed25519_from_bytes([1; 32]).unwrap();
        let built = build(&key, &ProtocolNames::new(&[3; 32]), &NetLimits::default());
        assert_eq!(built.map(|gossip| gossip.topics().count()).ok(), Some(5));
        assert!(thresholds().validate().is_ok());
        let scores = scores(&ProtocolNames::new(&[3; 32]));
        assert!(scores.validate().is_ok());
        let through_tor = IpAddr::from([127, 0, 0, 1]);
        assert!(scores.ip_colocation_factor_whitelist.contains(&through_tor));
    }

    #[test]
    fn the_longest_list_of_ids_fits_into_a_control_message() {
        let names = ProtocolNames::new(&[3; 32]);
        let config = settings(&names, &NetLimits::default()).build().unwrap();
        // Protobuf adds a tag and a length to each id, to the topic and to two enclosing messages.
        let ids = config.max_control_messages_sent() * (GOSSIP_ID_BYTES + 2);
        let topic = names.gossip(Topic::Summaries).hash().as_str().len();
        assert!(ids + topic + 3 * 4 <= config.max_control_message_size());
    }

    #[test]
    fn an_id_depends_on_context_and_content() {
        assert_eq!(content_id("a", b"x"), content_id("a", b"x"));
        assert_ne!(content_id("a", b"x"), content_id("b", b"x"));
        assert_ne!(content_id("a", b"x"), content_id("a", b"y"));
        assert_ne!(content_id("a", b"bx"), content_id("ab", b"x"));
    }

    #[test]
    fn good_behaviour_never_outweighs_an_invalid_message() {
        let earned: f64 = Topic::ALL
            .map(topic_scores)
            .iter()
            .map(|score| {
                let present = score.time_in_mesh_weight * score.time_in_mesh_cap;
                let first = score.first_message_deliveries_weight;
                score.topic_weight * (present + first * score.first_message_deliveries_cap)
            })
            .sum();
        for topic in [Topic::Election, Topic::Plans] {
            let score = topic_scores(topic);
            let invalid = score.topic_weight * score.invalid_message_deliveries_weight;
            assert!(earned + invalid < thresholds().gossip_threshold, "{topic}");
            assert!(earned + 4.0 * invalid < thresholds().publish_threshold, "{topic}");
            assert!(earned + 9.0 * invalid < thresholds().graylist_threshold, "{topic}");
            assert!(APP_SCORE_MAX + earned + 4.0 * invalid < 0.0, "{topic}");
        }
    }
}
