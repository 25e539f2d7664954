//! Progress displays of [`skep_model::Event`].
//!
//! A [`Display`] receives each event with its time, and its output depends on nothing else, so
//! tests always see the same text. It writes to one stream and reads no
//! environment: the caller says whether this is a terminal, its size, and whether to use colors.
//!
//! **Start reading** at [`Display`]; [`show`] runs one beside the work.

mod board;
pub mod docker_machine;
mod estimates;
mod json;
mod live;
mod palette;
mod plain;

use std::{
    borrow::Cow,
    io::{self, Write},
    path::PathBuf,
    str::FromStr,
    sync::mpsc::{self, RecvTimeoutError},
    thread::JoinHandle,
    time::{Duration, Instant},
};

pub use json::summary_line;
pub use live::terminal_size;
use skep_model::{Advice, Event, Events, event::Outcome};

use self::{estimates::Estimates, palette::Palette};
use crate::visible;

/// Minimum interval between two frames of the live view.
const FRAME_INTERVAL: Duration = Duration::from_millis(84);

/// The kind of progress output that a user chooses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Progress {
    /// A live view on a terminal, plain lines elsewhere.
    #[default]
    Auto,
    /// A line for each start and end of a step.
    Plain,
    /// One JSON object per line.
    Json,
    None,
}

impl Progress {
    /// The names that [`FromStr`] accepts.
    pub const WORDS: [&str; 4] = ["auto", "plain", "json", "none"];

    /// The display to use. `terminal`: whether the output is a terminal that supports cursor
    /// movement.
    pub fn mode(self, terminal: bool) -> Mode {
        match self {
            Progress::Auto if terminal => Mode::Live,
            Progress::Auto | Progress::Plain => Mode::Plain,
            Progress::Json => Mode::Json,
            Progress::None => Mode::None,
        }
    }
}

impl FromStr for Progress {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        match word {
            "auto" => Ok(Progress::Auto),
            "plain" => Ok(Progress::Plain),
            "json" => Ok(Progress::Json),
            "none" => Ok(Progress::None),
            _ => Err(format!("unknown value `{word}`: use one of {}", Progress::WORDS.join(", "))),
        }
    }
}

/// A kind of display.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// One line per machine, updated in place.
    Live,
    /// A line for each start and end of a step.
    Plain,
    /// One JSON object per line.
    Json,
    None,
}

/// Properties of the output stream.
#[derive(Debug, Clone, Copy)]
pub struct Look {
    pub colors: bool,
    /// Returns the terminal's current columns and rows; see [`terminal_size`].
    pub size: fn() -> (u16, u16),
}

/// Returns the text of a warning or a failure, followed by its advice in the words of the program.
pub type WordAdvice = fn(&str, Option<&Advice>) -> String;

/// Omits advice that needs a command, because only the program knows its commands.
fn append_plain_advice(text: &str, advice: Option<&Advice>) -> String {
    match advice.and_then(Advice::words).filter(|words| !words.is_empty()) {
        Some(words) => format!("{text}; {words}"),
        None => text.to_owned(),
    }
}

/// Returns the event with its advice as part of its text.
pub fn append_advice(event: &Event, word_advice: WordAdvice) -> Cow<'_, Event> {
    match event {
        Event::Warning { subject, text, advice } => {
            let text = word_advice(text, advice.as_ref());
            Cow::Owned(Event::Warning { subject: subject.clone(), text, advice: None })
        }
        Event::Ended { id, outcome: Outcome::Failed { reason, advice } } => {
            let reason = word_advice(reason, advice.as_ref());
            Cow::Owned(Event::Ended { id: *id, outcome: Outcome::Failed { reason, advice: None } })
        }
        event => Cow::Borrowed(event),
    }
}

/// Shows events on one stream.
///
/// A closed pipe silences the display, but does not fail the command.
#[derive(Debug)]
pub struct Display<W> {
    out: W,
    kind: Kind,
    silent: bool,
    word_advice: WordAdvice,
}

#[derive(Debug)]
enum Kind {
    Live(live::Live),
    Plain(plain::Plain),
    Json(json::Json),
    None,
}

impl<W: Write> Display<W> {
    /// Creates a display on `out`, for work that starts at `start`.
    pub fn new(mode: Mode, look: Look, out: W, start: Instant) -> Self {
        let kind = match mode {
            Mode::Live => Kind::Live(live::Live::new(look, start)),
            Mode::Plain => Kind::Plain(plain::Plain::new(look)),
            Mode::Json => Kind::Json(json::Json::new(start)),
            Mode::None => Kind::None,
        };
        Self { out, kind, silent: false, word_advice: append_plain_advice }
    }

    /// As [`Display::new`], with a file for the durations of steps. The live view shows them as
    /// estimates.
    #[must_use]
    pub fn with_times(mut self, file: PathBuf) -> Self {
        if let Kind::Live(live) = &mut self.kind {
            live.estimates = Estimates::read(file);
        }
        self
    }

    /// Sets the wording of advice. By default, only advice without commands is shown.
    #[must_use]
    pub fn with_advice(self, word_advice: WordAdvice) -> Self {
        Self { word_advice, ..self }
    }

    /// Processes an event that arrived at `at`.
    pub fn event(&mut self, event: &Event, at: Instant) {
        let event = &*append_advice(event, self.word_advice);
        let text = match &mut self.kind {
            Kind::Live(live) => live.event(event, at),
            Kind::Plain(plain) => plain.event(event, at),
            Kind::Json(json) => json.event(event, at),
            Kind::None => plain::render_warning(event, Palette::new(false)),
        };
        self.write(&text);
    }

    /// Updates the durations in the live view. Does nothing if the last frame is too recent.
    pub fn tick(&mut self, now: Instant) {
        self.print("", now);
    }

    /// See [`DisplayControl::set_brief`].
    fn set_brief(&mut self, is_brief: bool) {
        match &mut self.kind {
            Kind::Live(live) => live.board.is_brief = is_brief,
            Kind::Plain(plain) => plain.board.is_brief = is_brief,
            Kind::Json(_) | Kind::None => {}
        }
    }

    /// Prints whole lines between the steps.
    fn print(&mut self, lines: &str, now: Instant) {
        let text = match &mut self.kind {
            Kind::Live(live) => live.print(lines, now),
            Kind::Plain(plain) => plain.print(lines, now),
            Kind::Json(_) | Kind::None => return,
        };
        self.write(&text);
    }

    /// Ends the display: replaces the live view with a summary. Later output starts on a new line.
    pub fn finish(&mut self, now: Instant) {
        if let Kind::Live(live) = &mut self.kind {
            let text = live.finish(now);
            self.write(&text);
        }
    }

    fn write(&mut self, text: &str) {
        if self.silent || text.is_empty() {
            return;
        }
        // Write at once, so that a terminal never shows half a frame.
        self.silent = self.out.write_all(text.as_bytes()).and_then(|()| self.out.flush()).is_err();
    }
}

/// A display that runs in its own thread, and receives events through [`DisplayThread::events`].
#[derive(Debug)]
pub struct DisplayThread {
    events: Events,
    stop: mpsc::Sender<Message>,
    thread: Option<JoinHandle<()>>,
}

/// Changes what a [`DisplayThread`] shows, in order with its events. JSON lines are not affected. The default belongs to no
/// display.
#[derive(Debug, Clone, Default)]
pub struct DisplayControl(Option<mpsc::Sender<Message>>);

impl DisplayControl {
    /// Sets whether steps that start from now on only leave a line if they fail, because the caller prints the results.
    /// The live view still shows them while they run, and plain output names one after 15 s of silence.
    pub fn set_brief(&self, is_brief: bool) {
        self.send(Message::Brief(is_brief));
    }

    /// Prints a line that stays, with control characters escaped.
    pub fn print_line(&self, line: &str) {
        self.send(Message::Print(format!("{}\n", visible::text(line))));
    }

    fn send(&self, message: Message) {
        // After `finish` the display no longer exists.
        let _ = self.0.as_ref().map(|display| display.send(message));
    }
}

enum Message {
    Event(Event, Instant),
    Brief(bool),
    Print(String),
    Finish,
}

/// Runs `display` in a thread, until [`DisplayThread::finish`] or until the `DisplayThread` is dropped.
///
/// # Errors
/// If no thread can be started.
pub fn show<W: Write + Send + 'static>(mut display: Display<W>) -> io::Result<DisplayThread> {
    let (send, receive) = mpsc::channel();
    let thread = std::thread::Builder::new().name("progress".into()).spawn(move || {
        loop {
            match receive.recv_timeout(FRAME_INTERVAL) {
                Ok(Message::Event(event, at)) => display.event(&event, at),
                Ok(Message::Brief(is_brief)) => display.set_brief(is_brief),
                Ok(Message::Print(lines)) => display.print(&lines, Instant::now()),
                Err(RecvTimeoutError::Timeout) => display.tick(Instant::now()),
                Ok(Message::Finish) | Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        display.finish(Instant::now());
    })?;
    let sink = send.clone();
    let events = Events::new(move |event| {
        // After `finish` the display no longer exists; late events are ignored.
        let _ = sink.send(Message::Event(event, Instant::now()));
    });
    Ok(DisplayThread { events, stop: send, thread: Some(thread) })
}

impl DisplayThread {
    /// The event receiver for this display.
    pub fn events(&self) -> Events {
        self.events.clone()
    }

    /// The control of this display.
    pub fn control(&self) -> DisplayControl {
        DisplayControl(Some(self.stop.clone()))
    }

    /// Shows pending events, ends the display, and waits until the live view is cleared.
    pub fn finish(self) {
        drop(self);
    }
}

impl Drop for DisplayThread {
    fn drop(&mut self) {
        if let Some(thread) = self.thread.take() {
            let _ = self.stop.send(Message::Finish);
            // Ignore a panic of the display, which has already printed its message.
            let _ = thread.join();
        }
    }
}

/// Formats a duration: `0.4 s`, `59.9 s`, `1m05s`.
fn format_elapsed(time: Duration) -> String {
    // Round before splitting, so that 59.96 s becomes 1m00s.
    let tenths = (time.as_millis() + 50) / 100;
    let seconds = tenths / 10;
    if seconds < 60 {
        format!("{seconds}.{} s", tenths % 10)
    } else {
        format!("{}m{:02}s", seconds / 60, seconds % 60)
    }
}

/// The first line of a text, with control characters escaped.
fn escape_first_line(text: &str) -> String {
    let line = text.trim().lines().next().unwrap_or_default();
    visible::line(line.trim_end_matches(':')).into_owned()
}

#[cfg(test)]
mod tests;
