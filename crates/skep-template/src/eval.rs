//! Renders a parsed template with a value.

use serde_json::Value;

use crate::{
    Type,
    datum::{Datum, NoField},
    error::ExecutionError,
    functions::call,
    parse::{Base, Block, ByteRange, Command, Kind, Node, Operand, Pipe},
    print::{LABEL, format_nested, format_top_level},
};

pub(crate) fn render(
    source: &str,
    nodes: &[Node],
    value: &Value,
    of: Type,
) -> Result<String, ExecutionError> {
    let root = Datum::new(value, of);
    let variables = vec![("", root.clone())];
    let mut run = Evaluator { source, variables, out: String::new() };
    run.nodes(nodes, &root)?;
    Ok(run.out)
}

/// Control flow for the enclosing `range`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Flow {
    On,
    Break,
    Continue,
}

struct Evaluator<'a> {
    source: &'a str,
    /// The variables in scope, innermost last; `$` has an empty name.
    variables: Vec<(&'a str, Datum<'a>)>,
    out: String,
}

impl<'a> Evaluator<'a> {
    fn error(&self, place: ByteRange, reason: impl Into<String>) -> ExecutionError {
        ExecutionError::new(self.source, place, reason.into())
    }

    fn nodes(&mut self, nodes: &'a [Node], dot: &Datum<'a>) -> Result<Flow, ExecutionError> {
        for node in nodes {
            let flow = match node {
                Node::Text(text) => {
                    self.out.push_str(text);
                    Flow::On
                }
                Node::Action(pipe) => {
                    let value = self.pipe(pipe, dot)?;
                    if pipe.variables.is_empty() {
                        let text = format_top_level(&value);
                        self.out.push_str(&text);
                    }
                    Flow::On
                }
                Node::Block(block) => self.block(block, dot)?,
                Node::Break => Flow::Break,
                Node::Continue => Flow::Continue,
            };
            if flow != Flow::On {
                return Ok(flow);
            }
        }
        Ok(Flow::On)
    }

    fn block(&mut self, block: &'a Block, dot: &Datum<'a>) -> Result<Flow, ExecutionError> {
        let known = self.variables.len();
        let flow = match block.kind {
            Kind::Range => self.range(block, dot),
            Kind::If | Kind::With => {
                let value = self.pipe(&block.pipe, dot)?;
                let inner = if block.kind == Kind::With { &value } else { dot };
                if value.is_true() {
                    self.nodes(&block.body, inner)
                } else {
                    self.nodes(&block.otherwise, dot)
                }
            }
        };
        self.variables.truncate(known);
        flow
    }

    fn range(&mut self, block: &'a Block, dot: &Datum<'a>) -> Result<Flow, ExecutionError> {
        let value = self.commands(&block.pipe, dot)?;
        let entries = value.entries().ok_or_else(|| {
            let text = format!("range can't iterate over {}", format_nested(&value));
            self.error(block.pipe.place, text)
        })?;
        if entries.is_empty() {
            return self.nodes(&block.otherwise, dot);
        }
        for (place, value) in entries {
            let known = self.variables.len();
            match block.pipe.variables.as_slice() {
                [] => {}
                [one] => self.set(&block.pipe, one, &value),
                [first, second, ..] => {
                    self.set(&block.pipe, first, &place);
                    self.set(&block.pipe, second, &value);
                }
            }
            let flow = self.nodes(&block.body, &value)?;
            self.variables.truncate(known);
            if flow == Flow::Break {
                break;
            }
        }
        Ok(Flow::On)
    }

    fn set(&mut self, pipe: &Pipe, name: &'a str, value: &Datum<'a>) {
        let known = self.variables.iter_mut().rev().find(|(known, _)| *known == name);
        match known {
            Some(variable) if !pipe.declares => variable.1 = value.clone(),
            _ => self.variables.push((name, value.clone())),
        }
    }

    fn pipe(&mut self, pipe: &'a Pipe, dot: &Datum<'a>) -> Result<Datum<'a>, ExecutionError> {
        let value = self.commands(pipe, dot)?;
        for name in &pipe.variables {
            self.set(pipe, name, &value);
        }
        Ok(value)
    }

    fn commands(&mut self, pipe: &'a Pipe, dot: &Datum<'a>) -> Result<Datum<'a>, ExecutionError> {
        let mut given = None;
        for command in &pipe.commands {
            given = Some(self.command(command, given, dot)?);
        }
        Ok(given.unwrap_or_else(null_datum))
    }

    fn command(
        &mut self,
        command: &'a Command,
        given: Option<Datum<'a>>,
        dot: &Datum<'a>,
    ) -> Result<Datum<'a>, ExecutionError> {
        let Some((first, rest)) = command.operands.split_first() else { return Ok(null_datum()) };
        let name = match &first.base {
            Base::Function(name) if first.fields.is_empty() => Some(name),
            _ if rest.is_empty() && given.is_none() => return self.operand(first, dot),
            _ => None,
        };
        if let Some(name) = name
            && (name == "and" || name == "or")
        {
            return self.shortcut(name, rest, given, command.place, dot);
        }
        let mut arguments = Vec::new();
        for operand in rest {
            arguments.push(self.operand(operand, dot)?);
        }
        arguments.extend(given);
        match name {
            Some(name) => {
                call(name, &arguments).map_err(|error| self.error(command.place, error.to_string()))
            }
            None => self.label(first, &arguments, dot),
        }
    }

    /// `.Label "name"`, the only method with an argument.
    fn label(
        &mut self,
        operand: &'a Operand,
        arguments: &[Datum<'a>],
        dot: &Datum<'a>,
    ) -> Result<Datum<'a>, ExecutionError> {
        let name = match arguments {
            [name] if operand.fields.last().is_some_and(|field| field == LABEL) => {
                name.value.as_str()
            }
            _ => None,
        };
        let Some(name) = name else {
            let (start, end) = operand.place;
            let text = self.source.get(start..end).unwrap_or_default();
            let reason = format!("{text} is not a method but has arguments");
            return Err(self.error(operand.place, reason));
        };
        if matches!(dot.of, Type::Header) {
            let title = name.rsplit('.').next().unwrap_or_default().replace(['-', '_'], " ");
            return Ok(Datum::made(title));
        }
        let labels = self.operand(operand, dot)?;
        let label = labels.value.get(name).cloned();
        Ok(Datum::made(label.unwrap_or_else(|| "".into())))
    }

    /// `and` and `or`: return the first argument that decides the result, or the last one.
    fn shortcut(
        &mut self,
        name: &str,
        operands: &'a [Operand],
        given: Option<Datum<'a>>,
        place: ByteRange,
        dot: &Datum<'a>,
    ) -> Result<Datum<'a>, ExecutionError> {
        let mut last = None;
        for operand in operands {
            let value = self.operand(operand, dot)?;
            if value.is_true() == (name == "or") {
                return Ok(value);
            }
            last = Some(value);
        }
        let missing = format!("wrong number of args for {name}: want at least 1 got 0");
        given.or(last).ok_or_else(|| self.error(place, missing))
    }

    fn operand(
        &mut self,
        operand: &'a Operand,
        dot: &Datum<'a>,
    ) -> Result<Datum<'a>, ExecutionError> {
        let mut datum = match &operand.base {
            Base::Dot => dot.clone(),
            Base::Literal(value) => Datum::new(value, Type::Json),
            Base::Variable(name) => {
                let known = self.variables.iter().rev().find(|(known, _)| known == name);
                known.map_or_else(null_datum, |(_, value)| value.clone())
            }
            Base::Function(name) => {
                call(name, &[]).map_err(|error| self.error(operand.place, error.to_string()))?
            }
            Base::Pipe(pipe) => self.pipe(pipe, dot)?,
        };
        for name in &operand.fields {
            datum = datum.field(name).map_err(|error| {
                let missing = matches!(error, NoField::Unknown { .. } | NoField::Entry(_))
                    .then(|| name.clone());
                ExecutionError { missing, ..self.error(operand.place, error.to_string()) }
            })?;
        }
        Ok(datum)
    }
}

fn null_datum<'a>() -> Datum<'a> {
    Datum::made(Value::Null)
}
