//! Lets a test program rewrite what its own agent sends, to play a dishonest member.
//!
//! No option of `debal` reaches this: only a program that embeds the agent can install one.

use debal_protocol::cycles::Message;
use debal_types::NodeKey;
use std::sync::OnceLock;

/// Takes this node, the recipient (`None` for all members) and a message. Returns the messages to
/// send.
type Interceptor = Box<dyn Fn(NodeKey, Option<NodeKey>, Message) -> Vec<Message> + Send + Sync>;

static INTERCEPTOR: OnceLock<Interceptor> = OnceLock::new();

/// Installs the interceptor of this process. Later calls have no effect.
pub fn intercept_messages(interceptor: Interceptor) {
    INTERCEPTOR.get_or_init(|| interceptor);
}

pub(super) fn outgoing(me: Option<NodeKey>, to: Option<NodeKey>, message: Message) -> Vec<Message> {
    match INTERCEPTOR.get().zip(me) {
        Some((interceptor, me)) => interceptor(me, to, message),
        None => vec![message],
    }
}
