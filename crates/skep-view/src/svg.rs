//! Draws the state of a swarm as a self-contained SVG document.

use std::fmt::Write as _;

use crate::{NodeColumn, Phase, Picture, TaskBox};

/// Maximum number of nodes in a row.
const ACROSS: usize = 6;

/// Maximum number of tasks per node.
const TASKS: usize = 24;

const MARGIN: usize = 16;
const WIDTH: usize = 176;
const GAP: usize = 12;
const HEAD: usize = 52;
const LINE: usize = 24;
const TOP: usize = 56;

/// Colors of services, in turn, for light and dark mode. The dashboard uses the same. Red and green mean health.
const COLORS: [(&str, &str); 8] = [
    ("#2f6fd0", "#7fb0ff"),
    ("#0b7a96", "#55cdea"),
    ("#a3620a", "#f0b555"),
    ("#7450c0", "#b8a0f5"),
    ("#a236a8", "#e996ee"),
    ("#3b3fa8", "#c3c6ff"),
    ("#54657a", "#a9bacf"),
    ("#77603f", "#d6bd98"),
];

const STYLE: &str = "text{font:13px system-ui,sans-serif;fill:#1c2530}.s{fill:#5a6675;font-size:11.5px}\
.b{font-weight:600}.n{fill:#fff;stroke:#d5dbe3}.p{fill:#f5f7fa}.x{stroke:#c0392b;stroke-width:1.5}\
.w{stroke:#b7791f;stroke-width:1.5}.t{fill-opacity:.13}.o{stroke-dasharray:3 2;fill-opacity:.04}.f{fill:#c0392b}\
@media(prefers-color-scheme:dark){text{fill:#e6ebf2}.s{fill:#a0acbb}.n{fill:#1b222c;stroke:#364150}.p{fill:#12171e}}";

/// Draws a document with the cluster's name as `title`.
pub fn document(picture: &Picture, title: &str) -> String {
    let across = picture.nodes.len().clamp(3, ACROSS);
    let rows: Vec<&[NodeColumn]> = picture.nodes.chunks(across).collect();
    let width = 2 * MARGIN + across * (WIDTH + GAP) - GAP;
    let height = TOP + rows.iter().map(|row| row_height(row) + GAP).sum::<usize>() + MARGIN + LINE;
    let mut svg = String::new();
    // Writing to a `String` cannot fail.
    let _ = write!(
        svg,
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" width=\"{width}\" \
         height=\"{height}\" role=\"img\" aria-label=\"{}\">\n<style>{STYLE}{}</style>\n\
         <rect class=\"p\" width=\"{width}\" height=\"{height}\" rx=\"8\"/>\n",
        escape_xml(&format!("The swarm {title}: {}", format_summary(picture))),
        color_rules(),
    );
    draw_text(&mut svg, (MARGIN, 26), "b", title);
    draw_text(&mut svg, (MARGIN, 43), "s", &format_summary(picture));
    let mut y = TOP;
    for row in rows {
        for (place, node) in row.iter().enumerate() {
            draw_node(&mut svg, (MARGIN + place * (WIDTH + GAP), y), row_height(row), node);
        }
        y += row_height(row) + GAP;
    }
    draw_legend(&mut svg, picture, (MARGIN, y + 14), width);
    svg.push_str("</svg>\n");
    svg
}

/// `4 of 4 nodes ready, 1 manager, 12 tasks`
fn format_summary(picture: &Picture) -> String {
    let ready = picture.nodes.iter().filter(|node| node.is_ready()).count();
    let tasks: usize = picture.services.iter().map(|row| row.running).sum();
    let (nodes, managers) = (picture.nodes.len(), picture.managers.members);
    let s = |count: usize| if count == 1 { "" } else { "s" };
    format!(
        "{ready} of {nodes} node{} ready, {managers} manager{}, {tasks} running task{}",
        s(nodes),
        s(managers),
        s(tasks)
    )
}

/// Height of a row of nodes.
fn row_height(row: &[NodeColumn]) -> usize {
    let most = row.iter().map(|node| node.tasks.len().min(TASKS + 1)).max().unwrap_or_default();
    HEAD + most.max(1) * LINE + 4
}

fn draw_node(svg: &mut String, (x, y): (usize, usize), height: usize, node: &NodeColumn) {
    let class = match node.trouble() {
        "" => "n",
        "drained" | "paused" => "n w",
        _ => "n x",
    };
    let _ = writeln!(
        svg,
        "<rect class=\"{class}\" x=\"{x}\" y=\"{y}\" width=\"{WIDTH}\" height=\"{height}\" rx=\"6\"/>"
    );
    draw_text(svg, (x + 10, y + 20), "b", &truncate_name(&node.name, 20));
    let about = [node.rank.as_str(), node.trouble()];
    let about: Vec<&str> = about.into_iter().filter(|text| !text.is_empty()).collect();
    draw_text(svg, (x + 10, y + 37), "s", &about.join(", "));
    for (place, task) in node.tasks.iter().take(TASKS).enumerate() {
        draw_task(svg, (x + 8, y + HEAD - 4 + place * LINE), task);
    }
    if let Some(more) = node.tasks.len().checked_sub(TASKS).filter(|more| *more > 0) {
        draw_text(svg, (x + 10, y + HEAD + 12 + TASKS * LINE), "s", &format!("and {more} more"));
    }
}

fn draw_task(svg: &mut String, (x, y): (usize, usize), task: &TaskBox) {
    let (width, height, color) = (WIDTH - 16, LINE - 4, task.service % COLORS.len());
    let old = if task.is_old { " o" } else { "" };
    let _ = writeln!(
        svg,
        "<rect class=\"t c{color}{old}\" x=\"{x}\" y=\"{y}\" width=\"{width}\" height=\"{height}\" rx=\"4\"/>"
    );
    let (sign, class) = match task.phase {
        Phase::Begins => ("◌", ""),
        Phase::Runs => ("●", ""),
        Phase::Ends => ("○", "s"),
        Phase::Failed => ("✕", "f"),
    };
    let old = if task.is_old { " (old)" } else { "" };
    draw_text(
        svg,
        (x + 6, y + 14),
        class,
        &format!("{sign} {}{old}", truncate_name(&task.name, 17)),
    );
}

/// The services with their colors, as many as fit.
fn draw_legend(svg: &mut String, picture: &Picture, (mut x, y): (usize, usize), width: usize) {
    for (place, row) in picture.services.iter().enumerate() {
        let label = format!("{} {}/{}", truncate_name(&row.name, 24), row.running, row.wanted);
        let long = 22 + label.chars().count() * 7;
        if x + long > width {
            break;
        }
        let color = place % COLORS.len();
        let _ = writeln!(
            svg,
            "<rect class=\"c{color}\" x=\"{x}\" y=\"{}\" width=\"10\" height=\"10\" rx=\"3\"/>",
            y - 9
        );
        draw_text(svg, (x + 15, y), "s", &label);
        x += long;
    }
}

fn color_rules() -> String {
    let rules = |pick: fn(&(&'static str, &'static str)) -> &'static str| {
        let rule = |(place, pair)| format!(".c{place}{{fill:{0};stroke:{0}}}", pick(pair));
        COLORS.iter().enumerate().map(rule).collect::<String>()
    };
    let dark = rules(|pair| pair.1);
    format!("{}@media(prefers-color-scheme:dark){{{dark}}}", rules(|pair| pair.0))
}

fn draw_text(svg: &mut String, (x, y): (usize, usize), class: &str, text: &str) {
    let class = if class.is_empty() { String::new() } else { format!(" class=\"{class}\"") };
    let _ = writeln!(svg, "<text x=\"{x}\" y=\"{y}\"{class}>{}</text>", escape_xml(text));
}

/// Truncates a name to `most` characters.
fn truncate_name(name: &str, most: usize) -> String {
    match name.chars().count() > most {
        true => name.chars().take(most - 1).chain(['…']).collect(),
        false => name.to_owned(),
    }
}

/// Escapes text for XML and removes control characters and noncharacters, which XML 1.0 forbids:
/// hostnames can contain anything.
fn escape_xml(text: &str) -> String {
    let mut clean = String::with_capacity(text.len());
    let is_valid =
        |letter: &char| !letter.is_control() && !matches!(*letter, '\u{fffe}' | '\u{ffff}');
    for letter in text.chars().filter(is_valid) {
        match letter {
            '&' => clean.push_str("&amp;"),
            '<' => clean.push_str("&lt;"),
            '>' => clean.push_str("&gt;"),
            '"' => clean.push_str("&quot;"),
            other => clean.push(other),
        }
    }
    clean
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn an_update_as_svg() {
        insta::assert_snapshot!(document(&sample::update().picture(), "lab"));
    }

    #[test]
    fn names_are_escaped() {
        let mut picture = sample::update().picture();
        picture.nodes[0].name = "<script>&\u{1b}\u{ffff}\"".to_owned();
        let svg = document(&picture, "</text>");
        assert!(svg.contains(">&lt;script&gt;&amp;&quot;</text>") && svg.contains("&lt;/text&gt;"));
        assert!(!svg.contains("<script") && !svg.contains(['\u{1b}', '\u{ffff}']));
    }
}
