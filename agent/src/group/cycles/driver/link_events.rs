//! Merges the events of all groups' links into one stream. The links are polled in turn, so that a
//! busy group cannot starve the others (M6).

use crate::group::link::{GroupLink, GroupLinks, GroupSlot, Inbound};
use futures::stream::{self, LocalBoxStream, SelectAll, StreamExt};
use tokio::sync::watch;

pub(super) enum LinkEvent {
    /// A link was added or removed, or a link's view of its group has changed.
    Changed,
    /// A ring's group has started or finished forming.
    Forming,
    Message {
        slot: GroupSlot,
        message: Inbound,
    },
}

pub(super) struct LinkEvents {
    links: watch::Receiver<Vec<GroupLink>>,
    streams: SelectAll<LocalBoxStream<'static, LinkEvent>>,
}

fn changes<T: 'static>(
    receiver: watch::Receiver<T>,
    event: fn() -> LinkEvent,
) -> LocalBoxStream<'static, LinkEvent> {
    let next = move |mut receiver: watch::Receiver<T>| async move {
        receiver.changed().await.ok()?;
        Some((event(), receiver))
    };
    stream::unfold(receiver, next).boxed_local()
}

impl LinkEvents {
    pub(super) fn new(links: &GroupLinks) -> Self {
        let mut links = links.subscribe();
        links.mark_changed();
        Self { links, streams: SelectAll::new() }
    }

    /// Waits for the next event of any link. The wait is cancel safe.
    pub(super) async fn next(&mut self) -> Option<LinkEvent> {
        tokio::select! {
            Ok(()) = self.links.changed() => {
                self.follow_new_links();
                Some(LinkEvent::Changed)
            }
            Some(event) = self.streams.next() => Some(event),
            else => None,
        }
    }

    fn follow_new_links(&mut self) {
        let links = self.links.borrow_and_update().clone();
        for link in links {
            let Some(mut inbound) = link.take_inbound() else { continue };
            let slot = link.slot();
            let messages = stream::poll_fn(move |context| inbound.poll_recv(context));

            self.streams.extend([
                changes(link.view(), || LinkEvent::Changed),
                changes(link.forming(), || LinkEvent::Forming),
                messages.map(move |message| LinkEvent::Message { slot, message }).boxed_local(),
            ]);
        }
    }
}
