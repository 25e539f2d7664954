//! Causes of errors that only the text of a Compose file shows.

use super::fault::Fault;

/// Adds a likely cause to the error about a line of `lines`.
pub(super) fn add_hint(fault: &mut Fault, lines: &[&str]) {
    let index = fault.place.line.saturating_sub(1);
    let Some(line) = lines.get(index) else { return };
    // A parser may notice a wrong indentation one line before or after it.
    let mut near = [index, index + 1, index.saturating_sub(1)].into_iter();
    let space = near.find_map(|at| Some((at + 1, skep_read::describe_odd_space(lines.get(at)?)?)));
    if let Some((number, space)) = space {
        fault.problem += &format!("; line {number} has {space}");
    } else if let Some((number, key)) = find_commented_key(&lines[..index], indent_width(line)) {
        fault.problem +=
            &format!("; it seems to belong to `{key}`, which is commented out in line {number}");
    }
}

/// Returns the key that would be the parent of a line with this indentation, if it is in a comment.
fn find_commented_key<'l>(before: &[&'l str], depth: usize) -> Option<(usize, &'l str)> {
    /// Limits the work for files with many errors.
    const REACH: usize = 200;
    for (index, line) in before.iter().enumerate().rev().take(REACH) {
        let Some(comment) = line.trim_start().strip_prefix('#') else {
            if !line.trim().is_empty() && indent_width(line) < depth {
                return None;
            }
            continue;
        };
        // The `#` is either in the key's column or in the first one.
        let column = indent_width(line) + indent_width(comment).saturating_sub(1);
        let is_key = |key: &&str| key.chars().all(|one| one.is_ascii_lowercase() || one == '_');
        let key = comment.trim().strip_suffix(':').filter(|key| !key.is_empty()).filter(is_key);
        if let Some(key) = key.filter(|_| column < depth) {
            return Some((index + 1, key));
        }
    }
    None
}

fn indent_width(line: &str) -> usize {
    line.len() - line.trim_start_matches(' ').len()
}
