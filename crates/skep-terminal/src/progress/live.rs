//! The live view: a line a machine, painted in place.
//!
//! ```text
//! ⠹   4.1 s  creating the cluster skep › starting four machines
//! ✓ manager1    3.9 s  waiting for the engine
//! ⠹ worker1     1.2 s  waiting for the engine: no SSH banner yet
//! ```
//!
//! Each frame overwrites the previous one in a single write, without clearing first, to avoid
//! flicker. The cursor stays on the empty line below, so that other output (`^C`, a prompt after
//! SIGKILL) does not appear in the view.

use std::{
    fmt::Write as _,
    time::{Duration, Instant},
};

use skep_model::{Event, event::Outcome};
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

use super::{
    FRAME_INTERVAL, Look,
    board::{Board, Ending, Milestone, Step, Subject},
    estimates::Estimates,
    format_elapsed,
    palette::Palette,
    plain,
};

/// Shorter work is not shown.
const MIN_SHOWN_DURATION: Duration = Duration::from_millis(300);

/// The columns that the name of a step keeps beside its figures.
const MIN_STEP_WIDTH: usize = 16;

/// Maximum width of a machine's name. Longer names are truncated.
const MAX_NAME_WIDTH: usize = 24;

const SPINNER: [&str; 10] = ["⠋", "⠙", "⠹", "⠸", "⠼", "⠴", "⠦", "⠧", "⠇", "⠏"];

#[derive(Debug)]
pub(super) struct Live {
    look: Look,
    palette: Palette,
    start: Instant,
    pub(super) board: Board,
    pub(super) estimates: Estimates,
    /// Lines to print above the view.
    above: String,
    /// The view's lines on the screen.
    painted: Vec<Line>,
    last_paint: Option<Instant>,
}

impl Live {
    pub(super) fn new(look: Look, start: Instant) -> Self {
        Self {
            look,
            palette: Palette::new(look.colors),
            start,
            board: Board::default(),
            estimates: Estimates::default(),
            above: String::new(),
            painted: Vec::new(),
            last_paint: None,
        }
    }

    pub(super) fn event(&mut self, event: &Event, at: Instant) -> String {
        let ended = self.board.apply_event(event, at);
        if let (Some((_, step)), Event::Ended { outcome: Outcome::Done, .. }) = (ended, event) {
            self.estimates.record(&step.name, at.saturating_duration_since(step.started));
        }
        self.above += &plain::render_warning(event, self.palette);
        self.tick(at)
    }

    /// The output for lines that stay above the view.
    pub(super) fn print(&mut self, lines: &str, now: Instant) -> String {
        self.above += lines;
        self.tick(now)
    }

    /// The output at `now`: a frame if one is due.
    pub(super) fn tick(&mut self, now: Instant) -> String {
        let due = match self.last_paint {
            Some(last) => now.saturating_duration_since(last) >= FRAME_INTERVAL,
            None => now.saturating_duration_since(self.start) >= MIN_SHOWN_DURATION,
        };
        if !due || (self.above.is_empty() && !self.board.is_busy() && self.painted.is_empty()) {
            return String::new();
        }
        self.last_paint = Some(now);
        let (columns, rows) = read_size(self.look);
        // The last column stays free, because terminals wrap it differently, and the last row for
        // the cursor.
        let lines = self.frame(now, columns - 1, rows - 1);
        if self.above.is_empty() && lines == self.painted {
            return String::new();
        }
        self.paint(lines, columns)
    }

    /// The output at the end: replaces the view with the summary. Work that was too short for a
    /// view has no summary either.
    pub(super) fn finish(&mut self, now: Instant) -> String {
        self.estimates.save();
        let (columns, _) = read_size(self.look);
        if self.last_paint.take().is_some() {
            let summary = self.summary(now, columns - 1);
            self.above += &summary;
        }
        self.paint(Vec::new(), columns)
    }

    /// Replaces the view on the screen: first permanent lines, then the new view.
    fn paint(&mut self, lines: Vec<Line>, columns: usize) -> String {
        // A terminal that has become narrower has wrapped the lines of the old view.
        let rows: usize = self.painted.iter().map(|line| line.width.div_ceil(columns).max(1)).sum();
        let mut text = String::new();
        if rows > 0 {
            let _ = write!(text, "\x1b[{rows}A\r");
        }
        for line in self.above.lines() {
            let _ = write!(text, "{line}\x1b[K\r\n");
        }
        for line in &lines {
            let _ = write!(text, "{}\x1b[K\r\n", line.text);
        }
        if rows > 0 {
            text.push_str("\x1b[J");
        }
        self.above.clear();
        self.painted = lines;
        text
    }

    /// The view at `now`, no wider than `columns` and no higher than `rows`.
    fn frame(&self, now: Instant, columns: usize, rows: usize) -> Vec<Line> {
        let mut lines = Vec::new();
        lines.extend(self.header(now, columns));
        let mut machines = self.board.machines();
        let width = name_width(&machines);
        let room = rows - lines.len().min(rows);
        let hidden = (machines.len() > room).then(|| {
            // Completed steps are dropped first.
            machines.sort_by_key(|machine| match (machine.current(), &machine.last) {
                (Some(_), _) => 0,
                (None, Some((_, Ending::Failed(_), _))) => 1,
                _ => 2,
            });
            machines.split_off(room.saturating_sub(1))
        });
        lines.extend(machines.iter().map(|machine| self.line(machine, width, now, columns)));
        if let Some(hidden) = hidden
            && room > 0
        {
            let busy = hidden.iter().filter(|machine| machine.current().is_some()).count();
            let mut line = LineBuilder::new(columns);
            let text = format!("  … and {} more, {busy} in progress", hidden.len());
            line.push(&text, |text| self.palette.dim(text));
            lines.push(line.build());
        }
        lines
    }

    fn header(&self, now: Instant, columns: usize) -> Option<Line> {
        let whole = self.board.whole()?;
        let (outer, inner) = (whole.steps.first()?, whole.current()?);
        let names: Vec<&str> = whole.steps.iter().map(|step| step.name.as_str()).collect();
        let took = format_elapsed(now.saturating_duration_since(outer.started));
        let mut line = LineBuilder::new(columns);
        line.push(self.spinner(now), |text| self.palette.cyan(text));
        line.push(&format!(" {took:>7}  {}", names.join(" › ")), str::to_owned);
        line.push(&format_detail(inner), |text| self.palette.dim(text));
        line.push(&self.format_estimate(inner), |text| self.palette.dim(text));
        Some(line.build())
    }

    fn line(&self, machine: &Subject, width: usize, now: Instant, columns: usize) -> Line {
        let name = truncate(&machine.name, width);
        let name = format!(" {name}{:1$}  ", "", width.saturating_sub(name.width()));
        let mut line = LineBuilder::new(columns);
        match (machine.current(), &machine.last) {
            (Some(step), _) => {
                let took = format_elapsed(now.saturating_duration_since(step.started));
                line.push(self.spinner(now), |text| self.palette.cyan(text));
                line.push(&format!("{name}{took:>7}  "), str::to_owned);
                let detail = format_detail(step);
                // The figures of a transfer matter more than the end of its name.
                let reserved = step.percent.map_or(0, |_| detail.width());
                let room = columns.saturating_sub(line.line.width + reserved);
                line.push(&truncate(&step.name, room.max(MIN_STEP_WIDTH)), str::to_owned);
                line.push(&detail, |text| self.palette.dim(text));
                line.push(&self.format_estimate(step), |text| self.palette.dim(text));
            }
            (None, Some((step, ending, took))) => {
                self.mark(&mut line, ending);
                line.push(&name, str::to_owned);
                line.push(&format!("{:>7}  {step}", format_elapsed(*took)), |text| {
                    self.palette.dim(text)
                });
                self.reason(&mut line, ending);
            }
            (None, None) => line.push(&format!(" {name}"), str::to_owned),
        }
        line.build()
    }

    /// The usual duration of a step, unless it is unknown or the step reports its progress.
    fn format_estimate(&self, step: &Step) -> String {
        match (self.estimates.get(&step.name), step.percent) {
            (Some(time), None) => format!(" (usually {})", format_elapsed(time)),
            _ => String::new(),
        }
    }

    fn summary(&self, now: Instant, columns: usize) -> String {
        let mut lines = Vec::new();
        // Very short steps are only shown if they failed.
        let is_shown = |milestone: &&Milestone| {
            milestone.took >= MIN_SHOWN_DURATION || milestone.ending != Ending::Done
        };
        for milestone in self.board.milestones.iter().filter(is_shown) {
            let mut line = LineBuilder::new(columns);
            self.mark(&mut line, &milestone.ending);
            let text = format!(" {:>7}  {}", format_elapsed(milestone.took), milestone.name);
            line.push(&text, str::to_owned);
            self.reason(&mut line, &milestone.ending);
            lines.push(line.build());
        }
        for machine in self.board.machines() {
            let (steps, ending) = match (machine.current(), &machine.last) {
                (Some(step), _) => (step.name.clone(), &Ending::Abandoned),
                (None, Some((step, ending, _))) if *ending != Ending::Done => {
                    (step.clone(), ending)
                }
                (None, _) if machine.done.is_empty() => continue,
                (None, _) => (machine.done.join(", "), &Ending::Done),
            };
            let mut line = LineBuilder::new(columns);
            self.mark(&mut line, ending);
            let total = format_elapsed(machine.total(now));
            line.push(&format!(" {total:>7}  {}: {steps}", machine.name), str::to_owned);
            self.reason(&mut line, ending);
            lines.push(line.build());
        }
        lines.iter().map(|line| format!("{}\n", line.text)).collect()
    }

    fn mark(&self, line: &mut LineBuilder, ending: &Ending) {
        match ending {
            Ending::Done => line.push("✓", |text| self.palette.green(text)),
            Ending::Failed(_) => line.push("✗", |text| self.palette.red(text)),
            Ending::Abandoned => line.push("-", |text| self.palette.yellow(text)),
        }
    }

    fn reason(&self, line: &mut LineBuilder, ending: &Ending) {
        match ending {
            Ending::Done => {}
            Ending::Failed(reason) => {
                line.push(&format!(": {reason}"), |text| self.palette.red(text));
            }
            Ending::Abandoned => line.push(": canceled", |text| self.palette.yellow(text)),
        }
    }

    fn spinner(&self, now: Instant) -> &'static str {
        let tenths = now.saturating_duration_since(self.start).as_millis() / 100;
        SPINNER[usize::try_from(tenths % 10).unwrap_or_default()]
    }
}

/// The terminal's columns and rows; 80 and 24 if it does not report them.
pub fn terminal_size(stream: impl std::os::fd::AsFd) -> (u16, u16) {
    match rustix::termios::tcgetwinsize(stream) {
        Ok(size) if size.ws_col > 0 && size.ws_row > 0 => (size.ws_col, size.ws_row),
        _ => (80, 24),
    }
}

fn read_size(look: Look) -> (usize, usize) {
    let (columns, rows) = (look.size)();
    (usize::from(columns.max(2)), usize::from(rows.max(2)))
}

fn name_width(machines: &[&Subject]) -> usize {
    machines
        .iter()
        .map(|machine| machine.name.width())
        .max()
        .unwrap_or_default()
        .min(MAX_NAME_WIDTH)
}

fn format_detail(step: &Step) -> String {
    match (step.format_suffix(), step.percent) {
        (suffix, None) => suffix,
        (suffix, Some(percent)) if suffix.is_empty() => format!(": {percent} %"),
        (suffix, Some(percent)) => format!("{suffix} ({percent} %)"),
    }
}

/// Truncates `text` to `columns`, with `…` in the last one.
fn truncate(text: &str, columns: usize) -> String {
    if text.width() <= columns {
        return text.to_owned();
    }
    let mut room = columns.saturating_sub(1);
    let mut start: String = text
        .chars()
        .take_while(|c| {
            let width = c.width().unwrap_or_default();
            let fits = width <= room;
            room = room.saturating_sub(width);
            fits
        })
        .collect();
    if columns > 0 {
        start.push('…');
    }
    start
}

/// A line of the view, with its width in columns.
#[derive(Debug, PartialEq, Eq)]
struct Line {
    text: String,
    width: usize,
}

/// Joins pieces until the line is full.
struct LineBuilder {
    line: Line,
    columns: usize,
}

impl LineBuilder {
    fn new(columns: usize) -> Self {
        Self { line: Line { text: String::new(), width: 0 }, columns }
    }

    /// Appends as much of `text` as fits, in color.
    fn push(&mut self, text: &str, paint: impl Fn(&str) -> String) {
        // Some emoji are wider than the sum of their characters.
        let piece = truncate(text, self.columns.saturating_sub(self.line.width));
        self.line.width += piece.width();
        self.line.text += &paint(&piece);
    }

    fn build(self) -> Line {
        self.line
    }
}
