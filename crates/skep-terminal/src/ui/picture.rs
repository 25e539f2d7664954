//! Draws the swarm in a terminal: nodes with their tasks, services, and events.

use std::{collections::VecDeque, sync::Arc};

use ratatui::{
    Frame,
    layout::{Constraint, Layout, Rect},
    style::{Color, Modifier, Style, Stylize as _},
    text::{Line, Span},
    widgets::{Block, Clear, Paragraph},
};

use skep_view::{
    CrashLoop, NodeColumn, Phase, Picture, Rank, ServiceRow, TaskBox, logs::LogLine, usage::Usage,
};

use crate::{
    screens::usage::{format_cpu, format_memory, summarize_node},
    visible,
};

/// Minimum width of a node.
const MIN_NODE_WIDTH: u16 = 18;

/// Minimum height of a row of nodes.
const MIN_ROW_HEIGHT: u16 = 5;

/// Colors of services, in turn. Red and green mean health.
const COLORS: [Color; 6] = [
    Color::Cyan,
    Color::Magenta,
    Color::Yellow,
    Color::Blue,
    Color::LightCyan,
    Color::LightMagenta,
];

/// State of the view, apart from the swarm's.
#[derive(Debug, Clone, Default)]
pub(super) struct View {
    /// The name of the cluster or engine.
    pub(super) title: String,
    /// Whether signs must replace colors.
    pub(super) is_monochrome: bool,
    /// Index of the selected node.
    pub(super) node: usize,
    /// Index of the selected service.
    pub(super) service: usize,
    /// Whether only tasks of that service are shown.
    pub(super) is_filtered: bool,
    /// Events, oldest first.
    pub(super) news: Vec<String>,
    /// Services whose tasks fail repeatedly.
    pub(super) crash_loops: Vec<CrashLoop>,
    pub(super) usage: Arc<Usage>,
    /// A question, or the result of the last key.
    pub(super) message: String,
    pub(super) shows_help: bool,
    /// The open log, shown in place of the nodes.
    pub(super) log: Option<Log>,
}

/// An open log.
#[derive(Debug, Clone, Default)]
pub(super) struct Log {
    /// The name of the service or task.
    pub(super) name: String,
    /// Oldest first.
    pub(super) lines: VecDeque<LogLine>,
}

/// Keys with their descriptions.
const HELP: [(&str, &str); 14] = [
    ("← →", "select a node"),
    ("↑ ↓", "select a service"),
    ("f", "show only the service's tasks"),
    ("d", "drain the node"),
    ("a", "activate the node"),
    ("+ -", "scale the service up or down"),
    ("l", "show or close the service's log"),
    ("t", "show its task's log on this node"),
    ("x", "open a shell in that task"),
    ("R", "restart the service's tasks"),
    ("r", "roll back the service"),
    ("?", "show or close this help"),
    ("q", "quit"),
    ("", "Changes need a confirmation."),
];

/// Draws the whole frame.
pub(super) fn draw(frame: &mut Frame<'_>, picture: &Picture, view: &View) {
    let height = u16::try_from(picture.services.len()).unwrap_or(u16::MAX);
    let services = height.min(frame.area().height / 4).max(1);
    let areas = Layout::vertical([
        Constraint::Length(1),
        Constraint::Min(MIN_ROW_HEIGHT),
        Constraint::Length(services + 1),
        Constraint::Length(3),
        Constraint::Length(1),
    ]);
    let [head, nodes, list, news, foot] = areas.areas(frame.area());
    frame.render_widget(render_title(picture, view), head);
    match &view.log {
        Some(log) => draw_log(frame, nodes, log, view.is_monochrome),
        None => draw_nodes(frame, nodes, picture, view),
    }
    draw_services(frame, list, picture, view);
    let last = view.news.iter().rev().take(usize::from(news.height)).rev();
    let lines: Vec<Line<'_>> = last.map(|text| Line::from(text.as_str()).dim()).collect();
    frame.render_widget(Paragraph::new(lines), news);
    let keys = "? help  q quit  ←→ node  ↑↓ service  l log  f filter  d drain  +- scale";
    let text = if view.message.is_empty() { keys } else { &view.message };
    frame.render_widget(Paragraph::new(text).reversed(), foot);
    if view.shows_help {
        draw_help(frame);
    }
}

fn render_title<'a>(picture: &Picture, view: &'a View) -> Paragraph<'a> {
    let ready = picture.nodes.iter().filter(|node| node.is_ready()).count();
    let (nodes, managers) = (picture.nodes.len(), picture.managers.members);
    let waiting = match picture.waiting.len() {
        0 => String::new(),
        1 => ", 1 pending task".to_owned(),
        count => format!(", {count} pending tasks"),
    };
    let s = if managers == 1 { "" } else { "s" };
    let has_quorum = picture.managers.reachable >= picture.managers.needed;
    let quorum = if has_quorum { "" } else { ", no quorum" };
    let text = format!("  {ready} of {nodes} nodes ready, {managers} manager{s}{quorum}{waiting}");
    Paragraph::new(Line::from(vec![view.title.as_str().bold(), text.into()]))
}

fn draw_nodes(frame: &mut Frame<'_>, area: Rect, picture: &Picture, view: &View) {
    if picture.nodes.is_empty() {
        frame.render_widget(Paragraph::new("no nodes"), area);
        return;
    }
    let (fitting, count) = (usize::from(area.width / MIN_NODE_WIDTH).max(1), picture.nodes.len());
    let rows = count.div_ceil(fitting).min(usize::from(area.height / MIN_ROW_HEIGHT).max(1));
    let columns = count.div_ceil(rows).min(fitting);
    let shown = rows * columns;
    // Scroll so that the selected node is visible.
    let first = view.node.saturating_sub(shown.saturating_sub(1));
    let down = Layout::vertical(vec![Constraint::Fill(1); rows]).split(area);
    for (row, line) in down.iter().enumerate() {
        let across = Layout::horizontal(vec![Constraint::Fill(1); columns]).split(*line);
        for (column, cell) in across.iter().enumerate() {
            let place = first + row * columns + column;
            if let Some(node) = picture.nodes.get(place) {
                draw_node(frame, *cell, node, place == view.node, view);
            }
        }
    }
}

fn draw_node(frame: &mut Frame<'_>, area: Rect, node: &NodeColumn, is_selected: bool, view: &View) {
    let style = match node.trouble() {
        "" => Style::new(),
        "drained" | "paused" => Style::new().yellow(),
        _ => Style::new().red(),
    };
    let border =
        if is_selected { style.add_modifier(Modifier::BOLD | Modifier::REVERSED) } else { style };
    let rank = if node.rank == Rank::Worker { "" } else { node.rank.as_str() };
    let about: Vec<_> =
        [rank, node.trouble()].into_iter().filter(|text| !text.is_empty()).collect();
    let block = Block::bordered()
        .title(Line::styled(node.name.as_str(), border))
        .title_bottom(about.join(", "))
        .border_style(style);
    let inner = block.inner(area);
    frame.render_widget(block, area);
    let is_shown = |task: &&TaskBox| !view.is_filtered || task.service == view.service;
    let tasks: Vec<&TaskBox> = node.tasks.iter().filter(is_shown).collect();
    let measured = view.usage.nodes.iter().find(|one| one.id == node.id);
    let figures = measured.map(|one| summarize_node(&one.load, one.disk)).unwrap_or_default();
    let mut lines = wrap_figures(&figures, inner.width);
    let room = usize::from(inner.height).saturating_sub(lines.len());
    let (shown, more) = match tasks.len() > room {
        true => (room.saturating_sub(1), tasks.len() + 1 - room),
        false => (tasks.len(), 0),
    };
    lines.extend(tasks.iter().take(shown).map(|task| render_task(task)));
    if more > 0 {
        lines.push(Line::from(format!("and {more} more")).dim());
    }
    frame.render_widget(Paragraph::new(lines), inner);
}

/// Gives the disk a line of its own in a narrow node.
fn wrap_figures(figures: &str, width: u16) -> Vec<Line<'_>> {
    let end =
        figures.find(" disk").filter(|_| figures.len() > width.into()).unwrap_or(figures.len());
    let parts = [&figures[..end], figures[end..].trim_start()];
    parts.into_iter().filter(|part| !part.is_empty()).map(|part| Line::from(part).dim()).collect()
}

/// A task: its sign is the state, its color the service; tasks of an old version are dim.
fn render_task(task: &TaskBox) -> Line<'_> {
    let sign = match task.phase {
        Phase::Begins => "◌",
        Phase::Runs => "●",
        Phase::Ends => "○",
        Phase::Failed => "✗",
    };
    let color = COLORS[task.service % COLORS.len()];
    let style = match (task.phase, task.is_old) {
        (Phase::Failed, _) => Style::new().red().bold(),
        (Phase::Ends, _) | (_, true) => Style::new().fg(color).dim(),
        _ => Style::new().fg(color),
    };
    let old = if task.is_old { " old" } else { "" };
    Line::styled(format!("{sign} {}{old}", task.name), style)
}

fn draw_log(frame: &mut Frame<'_>, area: Rect, log: &Log, is_monochrome: bool) {
    let block = Block::bordered().title(format!("log of {}", log.name));
    let inner = block.inner(area);
    frame.render_widget(block, area);
    let old = log.lines.len().saturating_sub(usize::from(inner.height));
    let line = |line: &LogLine| {
        let text = visible::text(&line.text).replace('\n', " ");
        let style = if line.is_error { Style::new().red() } else { Style::new() };
        let task = Span::from(if line.task.is_empty() {
            String::new()
        } else {
            format!("{} ", line.task)
        });
        let sign = if line.is_error && is_monochrome { "! " } else { "" };
        Line::from(vec![task.dim(), sign.into(), Span::styled(text, style)])
    };
    let lines: Vec<Line<'_>> = log.lines.iter().skip(old).map(line).collect();
    frame.render_widget(Paragraph::new(lines), inner);
}

fn draw_services(frame: &mut Frame<'_>, area: Rect, picture: &Picture, view: &View) {
    let block = Block::new().borders(ratatui::widgets::Borders::TOP).title("services");
    let inner = block.inner(area);
    frame.render_widget(block, area);
    let first = view.service.saturating_sub(usize::from(inner.height).saturating_sub(1));
    let rows = picture.services.iter().enumerate().skip(first);
    let lines: Vec<Line<'_>> = rows.map(|(place, row)| render_service(place, row, view)).collect();
    let text = if lines.is_empty() { vec![Line::from("none").dim()] } else { lines };
    frame.render_widget(Paragraph::new(text), inner);
}

fn render_service<'a>(place: usize, row: &'a ServiceRow, view: &View) -> Line<'a> {
    let sign = if place == view.service { "▸ " } else { "  " };
    let name = Span::styled(
        format!("{sign}{:<20}", row.name),
        Style::new().fg(COLORS[place % COLORS.len()]),
    );
    let count = format!(" {:>3}/{:<3} ", row.running, row.wanted);
    let count =
        if row.running == row.wanted { Span::from(count) } else { Span::from(count).yellow() };
    let measured = view.usage.services.iter().find(|one| one.id == row.id);
    let figures = measured
        .map(|one| format!("{:<13} {:<22} ", format_cpu(&one.load), format_memory(&one.load)));
    let mut line = Line::from(vec![
        name,
        count,
        figures.unwrap_or_default().into(),
        row.image.as_str().into(),
    ]);
    if let Some(one) = measured.filter(|one| one.restarts > 0) {
        line.push_span(Span::from(format!("  restarts: {}", one.restarts)).yellow());
    }
    if !row.update.is_empty() {
        line.push_span(Span::from(format!("  {}", row.update)).yellow());
    }
    match view.crash_loops.iter().find(|one| one.service == row.id) {
        Some(found) => {
            line.push_span(Span::from(format!("  crash loop: {}", visible::line(&found.error))));
            line.spans.into_iter().map(|span| span.red()).collect()
        }
        None => line,
    }
}

fn draw_help(frame: &mut Frame<'_>) {
    let whole = frame.area();
    // The border takes two rows.
    let rows = u16::try_from(HELP.len() + 2).unwrap_or(u16::MAX);
    let (width, height) = (48.min(whole.width), rows.min(whole.height));
    let area = Rect { x: (whole.width - width) / 2, y: (whole.height - height) / 2, width, height };
    let lines: Vec<Line<'_>> =
        HELP.iter().map(|(key, what)| Line::from(format!(" {key:<5} {what}"))).collect();
    frame.render_widget(Clear, area);
    frame.render_widget(Paragraph::new(lines).block(Block::bordered().title("keys")), area);
}

#[cfg(test)]
mod tests;
