//! Published ports, in docker's short form `8080-8082:80-82/udp` and its long form
//! `published=8080,target=80,protocol=udp,mode=host`.

use std::{collections::HashMap, str::FromStr};

use serde::Deserialize as _;
use serde_json::Value;

use crate::{
    api::{PortProtocol, PublishMode, PublishedPort},
    spec::{
        SpecError,
        value::{fields, is_long_form},
        value_error::ValueError,
    },
};

const WHAT: &str = "port";

/// Maximum number of published ports per service or stack. Docker has no such limit, but a swarm
/// has only this many ports.
pub(crate) const MAX_PORTS: usize = 65_535;

/// The value of `--publish`: one port, or a range in ascending order. The swarm chooses published
/// ports of 0. Ranges are not expanded, because they can have up to 65,535 ports and be given many
/// times.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ports {
    first: PublishedPort,
    count: u16,
    /// Whether the published ports are a range.
    published_rise: bool,
    /// Whether the target ports are a range.
    targets_rise: bool,
}

impl Ports {
    fn one(port: PublishedPort) -> Self {
        Self { first: port, count: 1, published_rise: false, targets_rise: false }
    }

    /// The number of ports.
    pub fn count(&self) -> usize {
        usize::from(self.count)
    }

    /// Whether a port matches. Entries without a published port match any.
    fn covers(&self, port: &PublishedPort) -> bool {
        let first = &self.first;
        let steps = |from: u16, to: u16, rise: bool| {
            to.checked_sub(from).filter(|steps| *steps < if rise { self.count } else { 1 })
        };
        let target = steps(first.target_port, port.target_port, self.targets_rise);
        let published = steps(first.published_port, port.published_port, self.published_rise);
        let is_pair = match (target, published) {
            (None, _) => false,
            (Some(_), _) if first.published_port == 0 => true,
            (Some(target), Some(published)) => !self.targets_rise || target == published,
            (Some(_), None) => false,
        };
        is_pair && port.protocol == first.protocol && port.publish_mode == first.publish_mode
    }

    /// Each port.
    pub fn iter(&self) -> impl Iterator<Item = PublishedPort> {
        (0..self.count).map(|more| PublishedPort {
            published_port: self.first.published_port + more * u16::from(self.published_rise),
            target_port: self.first.target_port + more * u16::from(self.targets_rise),
            ..self.first.clone()
        })
    }
}

/// Removes ports of a service, selected by target port and, if given, published port.
///
/// # Errors
/// [`SpecError::NotPublished`] for missing ones.
pub(crate) fn remove(all: &mut Vec<Value>, gone: &[Ports]) -> Result<(), SpecError> {
    let read = |one: &Value| PublishedPort::deserialize(one).unwrap_or_default();
    let there: Vec<_> = all.iter().map(read).collect();
    if let Some(missing) = gone.iter().find_map(|ports| not_published(&there, ports)) {
        return Err(missing);
    }
    all.retain(|one| !gone.iter().any(|ports| ports.covers(&read(one))));
    Ok(())
}

/// Returns [`SpecError::NotPublished`] if none of these ports is published.
pub(crate) fn not_published(there: &[PublishedPort], ports: &Ports) -> Option<SpecError> {
    let is_there = there.iter().any(|port| ports.covers(port));
    let published = || there.iter().take(LISTED).map(long_form).collect();
    (!is_there)
        .then(|| SpecError::NotPublished { port: long_form(&ports.first), published: published() })
}

/// Maximum number of ports in an error.
const LISTED: usize = 8;

/// A port in the form of `--publish`, without defaults.
fn long_form(port: &PublishedPort) -> String {
    let mut text = format!("target={}", port.target_port);
    if port.published_port != 0 {
        text.push_str(&format!(",published={}", port.published_port));
    }
    if port.protocol != PortProtocol::Tcp {
        text.push_str(&format!(",protocol={}", port.protocol));
    }
    if port.publish_mode != PublishMode::Ingress {
        text.push_str(&format!(",mode={}", port.publish_mode));
    }
    text
}

/// A set of published ports that detects conflicts; see [`collide`].
#[derive(Debug, Default)]
pub(crate) struct Claims(HashMap<(u16, PortProtocol), bool>);

impl Claims {
    /// Whether a port conflicts with these.
    pub(crate) fn collides(&self, port: &PublishedPort) -> bool {
        let taken = self.0.get(&(port.published_port, port.protocol.clone()));
        taken.is_some_and(|on_every_node| *on_every_node || port.is_mesh())
    }

    /// Whether one of these has the same number and protocol.
    pub(crate) fn contains(&self, port: &PublishedPort) -> bool {
        self.0.contains_key(&(port.published_port, port.protocol.clone()))
    }

    pub(crate) fn add(&mut self, port: &PublishedPort) {
        if port.published_port != 0 {
            let key = (port.published_port, port.protocol.clone());
            *self.0.entry(key).or_default() |= port.is_mesh();
        }
    }
}

impl<'p> FromIterator<&'p PublishedPort> for Claims {
    fn from_iter<T: IntoIterator<Item = &'p PublishedPort>>(ports: T) -> Self {
        let mut claims = Self::default();
        ports.into_iter().for_each(|port| claims.add(port));
        claims
    }
}

impl FromStr for Ports {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        if is_long_form(text) {
            parse_long_form(text).map(Self::one)
        } else {
            parse_short_form(text)
        }
    }
}

/// Whether two ports conflict: same number, same protocol, and at least one of them is published on
/// every node.
#[cfg(test)]
fn collide(one: &PublishedPort, other: &PublishedPort) -> bool {
    one.published_port != 0
        && one.published_port == other.published_port
        && one.protocol == other.protocol
        && [one, other].iter().any(|port| port.is_mesh())
}

fn new_port(protocol: PortProtocol, published: u16, target: u16) -> PublishedPort {
    PublishedPort {
        protocol,
        target_port: target,
        published_port: published,
        publish_mode: PublishMode::Ingress,
    }
}

fn parse_long_form(text: &str) -> Result<PublishedPort, ValueError> {
    let wrong = |fix: String| ValueError::new(WHAT, text, fix);
    let mut found = new_port(PortProtocol::Tcp, 0, 0);
    for field in fields(WHAT, text)? {
        let field = field.to_lowercase();
        let (key, value) = field
            .split_once('=')
            .ok_or_else(|| wrong(format!("`{field}` must be a key=value pair")))?;
        match key {
            "protocol" => found.protocol = parse_protocol(value, text)?,
            "mode" if PublishMode::WORDS.contains(&value) => found.publish_mode = value.into(),
            "mode" => return Err(wrong(format!("mode `{value}` is neither ingress nor host"))),
            "target" => found.target_port = parse_number(value, text)?,
            "published" => found.published_port = parse_number(value, text)?,
            _ => {
                let known = "target, published, protocol or mode";
                return Err(wrong(format!("`{key}` is not {known}")));
            }
        }
    }
    if found.target_port == 0 {
        return Err(wrong("missing target=PORT, the container's port".into()));
    }
    Ok(found)
}

fn parse_short_form(text: &str) -> Result<Ports, ValueError> {
    let wrong = |fix: &str| ValueError::new(WHAT, text, fix);
    let (ports, proto) = text.split_once('/').unwrap_or((text, ""));
    let proto = parse_protocol(if proto.is_empty() { "tcp" } else { proto }, text)?;
    let (published, target) = match ports.rsplit_once(':') {
        None => ("", ports),
        Some((published, target)) => match published.rsplit_once(':') {
            None | Some(("", "")) => (published.trim_end_matches(':'), target),
            Some(("", published)) => (published, target),
            Some(_) => {
                return Err(wrong(
                    "an address is not supported: a service listens on all addresses \
                                  of its nodes",
                ));
            }
        },
    };
    if target.is_empty() {
        return Err(wrong("use TARGET, PUBLISHED:TARGET, or ranges such as 8080-8082:80-82"));
    }
    let (first, last) = parse_range(target, text)?;
    if first == 0 {
        return Err(wrong("ports are 1 to 65535"));
    }
    if published.is_empty() {
        let first_port = new_port(proto, 0, first);
        let count = last - first + 1;
        return Ok(Ports { first: first_port, count, published_rise: false, targets_rise: true });
    }
    let (from, to) = parse_range(published, text)?;
    // Reject a range from 0, which would have 65,536 ports: 0 lets the swarm choose.
    let Some(count) = (to - from).checked_add(1) else {
        return Err(wrong("ports are 1 to 65535"));
    };
    let first_port = new_port(proto, from, first);
    if first == last {
        return Ok(Ports { first: first_port, count, published_rise: true, targets_rise: false });
    }
    if to - from != last - first {
        let fix = format!(
            "the ranges {published} and {target} have different lengths ({} and {} ports)",
            u32::from(to - from) + 1,
            u32::from(last - first) + 1
        );
        return Err(wrong(&fix));
    }
    Ok(Ports { first: first_port, count, published_rise: true, targets_rise: true })
}

fn parse_protocol(text: &str, whole: &str) -> Result<PortProtocol, ValueError> {
    match text {
        "tcp" | "TCP" => Ok(PortProtocol::Tcp),
        "udp" | "UDP" => Ok(PortProtocol::Udp),
        "sctp" | "SCTP" => Ok(PortProtocol::Sctp),
        _ => {
            let fix = format!("protocol `{text}` is not tcp, udp or sctp");
            Err(ValueError::new(WHAT, whole, fix))
        }
    }
}

fn parse_number(text: &str, whole: &str) -> Result<u16, ValueError> {
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| digits).ok_or_else(|| {
        ValueError::new(WHAT, whole, format!("`{text}` is not a number from 0 to 65535"))
    })
}

/// `80` or `80-82`.
fn parse_range(text: &str, whole: &str) -> Result<(u16, u16), ValueError> {
    // A leading minus does not start a range.
    let ends = text.split_once('-').filter(|(from, _)| !from.is_empty());
    let (from, to) = ends.unwrap_or((text, text));
    let (from, to) = (parse_number(from, whole)?, parse_number(to, whole)?);
    if from > to {
        let fix = format!("the range {text} is reversed");
        return Err(ValueError::new(WHAT, whole, fix));
    }
    Ok((from, to))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn read_ports(text: &str) -> Vec<PublishedPort> {
        text.parse::<Ports>().unwrap().iter().collect()
    }

    fn read(text: &str) -> Vec<String> {
        let ports: Ports = text.parse().unwrap();
        let line = |port: &PublishedPort| {
            let PublishedPort { protocol, target_port, published_port, publish_mode } = port;
            format!("{published_port}:{target_port}/{protocol}/{publish_mode}")
        };
        ports.iter().map(|port| line(&port)).collect()
    }

    #[test]
    fn short_forms_are_dockers() {
        assert_eq!(read("80"), ["0:80/tcp/ingress"]);
        assert_eq!(read("8080:80"), ["8080:80/tcp/ingress"]);
        assert_eq!(read("53:53/udp"), ["53:53/udp/ingress"]);
        assert_eq!(read("8080-8081:80-81"), ["8080:80/tcp/ingress", "8081:81/tcp/ingress"]);
        // A range to one port publishes that port on each of the range, as docker does.
        assert_eq!(read("8080-8081:80"), ["8080:80/tcp/ingress", "8081:80/tcp/ingress"]);
        assert_eq!(read("80-81/sctp"), ["0:80/sctp/ingress", "0:81/sctp/ingress"]);
        assert_eq!(read(":80"), ["0:80/tcp/ingress"]);
    }

    #[test]
    fn long_forms_are_dockers() {
        assert_eq!(read("target=80"), ["0:80/tcp/ingress"]);
        assert_eq!(read("published=8080,target=80,mode=host,protocol=udp"), ["8080:80/udp/host"]);
        assert_eq!(read("PUBLISHED=8080,Target=80,MODE=HOST"), ["8080:80/tcp/host"]);
    }

    #[test]
    fn invalid_ports_have_a_reason() {
        let error = |text: &str| text.parse::<Ports>().unwrap_err().to_string();
        let all = [
            "",
            "80:",
            "99999:80",
            "a",
            "-1",
            "8082-8080:80",
            "8080-8082:80-81",
            "1.2.3.4:80:80",
            "[::]:80:80",
            "80/icmp",
            "0",
            "published=8080",
            "target=x",
            "target=80,mode=mesh",
            "target=80,protocol=icmp",
            "target=80,host=a",
            "target=80,mode",
            "+80:80",
        ];
        insta::assert_snapshot!(all.map(error).join("\n"));
    }

    #[test]
    fn ports_that_collide() {
        let one = |text: &str| text.parse::<Ports>().unwrap().first;
        assert!(collide(&one("80:1"), &one("80:2")));
        assert!(!collide(&one("80:1"), &one("80:1/udp")));
        assert!(!collide(&one("80"), &one("80")));
        let host = one("target=1,published=80,mode=host");
        assert!(collide(&host, &one("80:2")) && !collide(&host, &host));
    }

    #[test]
    fn a_port_is_removed_as_it_is_named_or_the_error_lists_them() {
        let left = |texts: &[&str], gone: &str| {
            let ports = texts.iter().flat_map(|text| read_ports(text)).map(|port| port.to_json());
            let mut ports: Vec<Value> = ports.collect();
            remove(&mut ports, &[gone.parse().unwrap()]).map(|()| ports.len())
        };
        let two = ["80:80", "81:80"];
        assert_eq!((left(&two, "80"), left(&two, "81:80")), (Ok(0), Ok(1)));
        assert_eq!(left(&["8080-8085:80-85"], "8082-8083:82-83"), Ok(4));
        let host = ["published=8080,target=80,mode=host", "53:53/udp"];
        assert_eq!(left(&host, "target=80,mode=host"), Ok(1));
        assert_eq!(
            left(&host, "80").unwrap_err().to_string(),
            "the service publishes no port target=80: it publishes \
             target=80,published=8080,mode=host and target=53,published=53,protocol=udp"
        );
        assert!(left(&[], "82:80").unwrap_err().to_string().ends_with("it publishes none"));
    }

    #[test]
    fn json_is_the_engines() {
        let json = |text: &str| text.parse::<Ports>().unwrap().first.to_json().to_string();
        assert_eq!(
            json("8080:80"),
            r#"{"Protocol":"tcp","TargetPort":80,"PublishedPort":8080,"PublishMode":"ingress"}"#
        );
        assert_eq!(json("80"), r#"{"Protocol":"tcp","TargetPort":80,"PublishMode":"ingress"}"#);
    }

    proptest! {
        #[test]
        fn no_text_is_too_strange(text in "[-0-9:/,=a-z.\\[\\]]{0,24}") {
            if let Ok(ports) = text.parse::<Ports>() {
                prop_assert_eq!(ports.iter().count(), ports.count());
            }
        }

        #[test]
        fn claims_tell_what_collides(texts in prop::collection::vec("[1-3]:1(/udp)?", 1..6), hosts in any::<u8>()) {
            let ports: Vec<_> = texts.iter().zip(0..).map(|(text, bit)| {
                let mut port = text.parse::<Ports>().unwrap().first;
                if hosts >> bit & 1 == 1 {
                    port.publish_mode = PublishMode::Host;
                }
                port
            }).collect();
            let (last, before) = ports.split_last().unwrap();
            let claims: Claims = before.iter().collect();
            prop_assert_eq!(claims.collides(last), before.iter().any(|port| collide(port, last)));
        }

        #[test]
        fn ports_cover_what_they_are(text in "[1-9]-9:[1-9]-9", other in "[1-9]:[1-9]") {
            if let Ok(ports) = text.parse::<Ports>() {
                let other = other.parse::<Ports>().unwrap().first;
                prop_assert_eq!(ports.covers(&other), ports.iter().any(|port| port == other));
                prop_assert!(ports.iter().all(|port| ports.covers(&port)));
            }
        }

        #[test]
        fn equal_ranges_pair_up(from in 1u16..60000, to in 1u16..60000, more in 1u16..50) {
            let text = format!("{from}-{}:{to}-{}", from + more, to + more);
            let ports: Vec<_> = text.parse::<Ports>().unwrap().iter().collect();
            prop_assert_eq!(ports.len(), usize::from(more) + 1);
            prop_assert!(ports.iter().all(|port| port.published_port - from == port.target_port - to));
        }
    }
}
