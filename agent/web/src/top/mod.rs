//! `debal top`, which shows the node in a terminal, with lntop's key bindings.
//!
//! One thread reads the keyboard, a task polls the agent, and the main thread draws. They share one
//! input queue, so a slow agent never delays the response to a key.

mod draw;
mod model;

use crate::ControlRequest;
use crate::source::Source;
use model::{Action, Model, Update};
use ratatui::Terminal;
use ratatui::backend::TermionBackend;
use ratatui::termion::event::Key;
use ratatui::termion::input::TermRead;
use ratatui::termion::raw::IntoRawMode;
use ratatui::termion::screen::IntoAlternateScreen;
use serde_json::Value;
use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::time::Duration;
use tokio::sync::watch;

const MAX_QUEUED_INPUTS: usize = 256;
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The number of polls between two requests for the earnings, which read a month of the history.
const POLLS_PER_EARNINGS_REQUEST: u32 = 5;
/// The screen is redrawn without input too, because it shows ages.
const REDRAW_INTERVAL: Duration = Duration::from_secs(1);

enum Input {
    Key(Key),
    Update(Box<Update>),
    Message(String),
}

/// Shows the source in the terminal until the user quits.
///
/// # Errors
/// There is no terminal, or it was closed.
pub fn top(source: Arc<dyn Source>) -> io::Result<()> {
    if !io::stdout().is_terminal() || !io::stdin().is_terminal() {
        let text = "this command needs a terminal; use `debal status` in scripts";
        return Err(io::Error::other(text));
    }
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(1).enable_all().build()?;

    let (inputs, received) = sync_channel(MAX_QUEUED_INPUTS);
    let (open_channels_sender, open_channels) = watch::channel(Vec::new());
    runtime.spawn(poll_agent(Arc::clone(&source), open_channels, inputs.clone()));
    let keys = inputs.clone();
    // The thread is never joined, because it blocks on standard input until the process exits.
    std::thread::Builder::new().name("keys".to_owned()).spawn(move || read_keys(&keys))?;

    let screen = io::stdout().into_raw_mode()?.into_alternate_screen()?;
    let mut terminal = Terminal::new(TermionBackend::new(screen))?;
    let mut model = Model::default();
    loop {
        terminal.draw(|frame| draw::draw(frame, &mut model))?;
        open_channels_sender.send_replace(model.open_channels());

        let action = match received.recv_timeout(REDRAW_INTERVAL) {
            Ok(Input::Key(key)) => model.press(key),
            Ok(Input::Update(update)) => model.apply(*update),
            Ok(Input::Message(text)) => model.show_message(text),
            Err(RecvTimeoutError::Timeout) => Action::Continue,
            Err(RecvTimeoutError::Disconnected) => Action::Quit,
        };
        match action {
            Action::Continue => {}
            Action::Quit => break,
            Action::Send(request) => {
                runtime.spawn(execute(Arc::clone(&source), request, inputs.clone()));
            }
        }
    }
    terminal.show_cursor()?;
    runtime.shutdown_background();
    Ok(())
}

/// Sends a request that the user has confirmed, and queues its result for the footer.
async fn execute(source: Arc<dyn Source>, request: ControlRequest, inputs: SyncSender<Input>) {
    let message = match source.ask(request).await {
        Ok(_) => "done".to_owned(),
        Err(refusal) if refusal.is_absent() => crate::Refusal::absent().message,
        Err(refusal) => refusal.message,
    };

    // If the queue is full, the next poll still shows the result.
    let _ = inputs.try_send(Input::Message(message));
}

/// Queues the keys that the model handles. Ctrl-C and a read error quit like F10, and Escape acts
/// as Enter.
fn read_keys(inputs: &SyncSender<Input>) {
    for key in io::stdin().keys() {
        let key = match key {
            Ok(Key::Ctrl('c')) | Err(_) => Key::F(10),
            Ok(Key::Esc) => Key::Char('\n'),
            Ok(key @ (Key::Char(_) | Key::F(_))) => key,
            Ok(key @ (Key::Up | Key::Down | Key::Left | Key::Right)) => key,
            Ok(key @ (Key::Home | Key::End | Key::PageUp | Key::PageDown)) => key,
            Ok(_) => continue,
        };
        if inputs.send(Input::Key(key)).is_err() {
            return;
        }
    }
}

/// Polls the agent, also for the details of the channels in `open_channels`.
async fn poll_agent(
    source: Arc<dyn Source>,
    open_channels: watch::Receiver<Vec<String>>,
    inputs: SyncSender<Input>,
) {
    let mut cursor = 0;
    let mut money = Value::Null;
    for round in (0..POLLS_PER_EARNINGS_REQUEST).cycle() {
        let mut update =
            Update { status: source.ask(ControlRequest::Status).await, ..Update::default() };
        let events = source.ask(ControlRequest::Events { after: cursor }).await.unwrap_or_default();
        cursor = events["cursor"].as_u64().unwrap_or(cursor);
        update.events = events["events"].as_array().cloned().unwrap_or_default();

        if round == 0 {
            money = source.ask(ControlRequest::Money { days: 30 }).await.unwrap_or_default();
        }
        update.money = money.clone();
        update.changes = source.ask(ControlRequest::FeeChanges).await.unwrap_or_default();

        let channels = open_channels.borrow().clone();
        for channel in channels {
            if let Ok(why) = source.ask(ControlRequest::Why { channel: channel.clone() }).await {
                update.explanations.push((channel, why));
            }
        }
        if let Err(TrySendError::Disconnected(_)) = inputs.try_send(Input::Update(Box::new(update)))
        {
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
