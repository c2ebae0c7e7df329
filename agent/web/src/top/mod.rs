//! `debal top`: the node in a terminal, with lntop's keys.
//!
//! One thread reads keys, one asks the agent, and this one draws. It must never wait for the agent
//! with a key in hand.

mod draw;
mod model;

use crate::ControlRequest;
use crate::source::Source;
use model::{Key, Model, News, Then};
use ratatui::Terminal;
use ratatui::backend::TermionBackend;
use ratatui::termion::event::Key as Pressed;
use ratatui::termion::input::TermRead;
use ratatui::termion::raw::IntoRawMode;
use ratatui::termion::screen::IntoAlternateScreen;
use serde_json::Value;
use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::time::Duration;
use tokio::sync::watch;

/// Keys and news that wait to be drawn.
const WAITING_MAX: usize = 256;
/// The agent is asked so often.
const EVERY: Duration = Duration::from_secs(2);
/// Rounds between two requests for earnings, which read a month of the books.
const MONEY_EVERY: u32 = 5;
/// Times on the screen go on without news.
const REDRAW: Duration = Duration::from_secs(1);

enum Input {
    Key(Key),
    News(Box<News>),
    Said(String),
}

/// Shows the source until `q` is pressed.
///
/// # Errors
/// There is no terminal, or it went away.
pub fn top(source: Arc<dyn Source>) -> io::Result<()> {
    if !io::stdout().is_terminal() || !io::stdin().is_terminal() {
        let text = "this command needs a terminal; use `debal status` in scripts";
        return Err(io::Error::other(text));
    }
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(1).enable_all().build()?;
    let (inputs, received) = sync_channel(WAITING_MAX);
    let (wanted, wants) = watch::channel(Vec::new());
    runtime.spawn(fetch(Arc::clone(&source), wants, inputs.clone()));
    let keys = inputs.clone();
    // It waits for a key when the rest has ended; the process takes it along.
    std::thread::Builder::new().name("keys".to_owned()).spawn(move || read_keys(&keys))?;

    let screen = io::stdout().into_raw_mode()?.into_alternate_screen()?;
    let mut terminal = Terminal::new(TermionBackend::new(screen))?;
    let mut model = Model::default();
    loop {
        terminal.draw(|frame| draw::draw(frame, &mut model))?;
        wanted.send_if_modified(|now| {
            let new = model.on_screen();
            let other = *now != new;
            *now = new;
            other
        });
        let then = match received.recv_timeout(REDRAW) {
            Ok(Input::Key(key)) => model.press(key),
            Ok(Input::News(news)) => model.hear(*news),
            Ok(Input::Said(text)) => model.say(text),
            Err(RecvTimeoutError::Timeout) => Then::GoOn,
            Err(RecvTimeoutError::Disconnected) => Then::Quit,
        };
        match then {
            Then::GoOn => {}
            Then::Quit => break,
            Then::Do(ask) => {
                let (source, inputs) = (Arc::clone(&source), inputs.clone());
                runtime.spawn(async move {
                    let said = match source.ask(ask).await {
                        Ok(_) => "done".to_owned(),
                        Err(refusal) if refusal.is_absent() => {
                            "this agent does not support that".to_owned()
                        }
                        Err(refusal) => refusal.message,
                    };
                    // Without room for it the next look shows what became of it.
                    let _ = inputs.try_send(Input::Said(said));
                });
            }
        }
    }
    terminal.show_cursor()?;
    runtime.shutdown_background();
    Ok(())
}

fn read_keys(inputs: &SyncSender<Input>) {
    for key in io::stdin().keys() {
        let key = match key {
            Ok(Pressed::Up) => Key::Up,
            Ok(Pressed::Down) => Key::Down,
            Ok(Pressed::Left) => Key::Left,
            Ok(Pressed::Right) => Key::Right,
            Ok(Pressed::Home) => Key::Home,
            Ok(Pressed::End) => Key::End,
            Ok(Pressed::PageUp) => Key::PageUp,
            Ok(Pressed::PageDown) => Key::PageDown,
            Ok(Pressed::F(number)) => Key::F(number),
            Ok(Pressed::Ctrl('c')) | Err(_) => Key::F(10),
            Ok(Pressed::Char(character)) => Key::Char(character),
            Ok(Pressed::Esc) => Key::Char('\n'),
            Ok(_) => continue,
        };
        if inputs.send(Input::Key(key)).is_err() {
            return;
        }
    }
}

/// Asks the agent again and again, and for what is on the screen in particular.
async fn fetch(
    source: Arc<dyn Source>,
    wants: watch::Receiver<Vec<String>>,
    inputs: SyncSender<Input>,
) {
    let (mut cursor, mut money) = (0, Value::Null);
    for round in (0..MONEY_EVERY).cycle() {
        let mut news = News { status: source.ask(ControlRequest::Status).await, ..News::default() };
        let events = source.ask(ControlRequest::Events { after: cursor }).await.unwrap_or_default();
        cursor = events["cursor"].as_u64().unwrap_or(cursor);
        news.events = events["events"].as_array().cloned().unwrap_or_default();
        let given = |answer: crate::Answer| answer.unwrap_or(Value::Null);
        if round == 0 {
            money = given(source.ask(ControlRequest::Money { days: 30 }).await);
        }
        news.money = money.clone();
        news.changes = given(source.ask(ControlRequest::FeeChanges).await);
        let channels = wants.borrow().clone();
        for channel in channels {
            if let Ok(why) = source.ask(ControlRequest::Why { channel: channel.clone() }).await {
                news.whys.push((channel, why));
            }
        }
        if let Err(TrySendError::Disconnected(_)) = inputs.try_send(Input::News(Box::new(news))) {
            return;
        }
        tokio::time::sleep(EVERY).await;
    }
}
