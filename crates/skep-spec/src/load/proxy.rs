//! Adds the proxy to the stacks of a file.

use std::{
    net::{IpAddr, Ipv4Addr, TcpListener},
    path::{Path, PathBuf},
};

use ipnet::IpNet;
use skep_access::ClusterError;
use skep_deploy::{
    deployment::Deployment,
    proxy::{Acme, Proxy},
};
use skep_model::{Port, Protocol};
use skep_read::limit;
use skep_service::routes::Route;

use super::{refuse, unreadable};
use crate::file::{Document, WrittenProxy};
use crate::{ClusterFile, UserEnvironment};

/// The ports of the proxy, each with the first port of this host for it if that cannot have the same.
const PORTS: [(u16, u16); 2] = [(80, 8880), (443, 8443)];

/// The ports that a local cluster publishes.
pub(super) struct LocalPorts<'a> {
    pub(super) of_file: &'a mut Vec<Port>,
    pub(super) recorded: &'a [Port],
}

pub(super) fn has_routes(deployments: &[Deployment]) -> bool {
    let mut services = deployments.iter().flat_map(|one| &one.project.services);
    services.any(|one| Route::of_spec(&one.spec).is_some())
}

/// `local` is `None` for existing hosts.
pub(super) fn add_proxy(
    keys: &Document,
    locate: &dyn Fn(&Path) -> PathBuf,
    deployments: &mut Vec<Deployment>,
    local: Option<LocalPorts<'_>>,
) -> Result<(), ClusterError> {
    let mut proxy = read_proxy(keys, locate, local.is_some())?;
    if let Some(mut local) = local {
        let [_, https_port] = PORTS.map(|(port, other)| local.publish(port, other));
        proxy.https_port = https_port;
        if proxy.acme.is_none() && proxy.certificates.is_empty() {
            for service in deployments.iter_mut().flat_map(|one| &mut one.project.services) {
                Route::of_spec(&service.spec)
                    .map(Route::to_local)
                    .inspect(|route| route.write_to(&mut service.spec));
            }
        }
    }
    proxy.add_to(deployments)
}

impl ClusterFile {
    /// Returns the settings of the proxy, without routes, for a cluster that publishes these ports on this host. Reads no
    /// Compose file.
    ///
    /// # Errors
    /// [`ClusterError::Request`] for an invalid setting or an unreadable certificate.
    #[doc(hidden)]
    pub fn read_proxy(
        &self,
        published: &[Port],
        user: UserEnvironment<'_>,
    ) -> Result<Proxy, ClusterError> {
        let is_local = !self.document.driver.is_some_and(skep_machine::DriverKind::is_public);
        let mut proxy = read_proxy(&self.document, &|path| self.locate_file(path, user), is_local)?;
        let https = published.iter().find(|port| port.machine == proxy.https_port);
        proxy.https_port = https.map_or(proxy.https_port, |port| port.host);
        Ok(proxy)
    }
}

fn read_proxy(
    keys: &Document,
    locate: &dyn Fn(&Path) -> PathBuf,
    is_local: bool,
) -> Result<Proxy, ClusterError> {
    let read = |path: &Path| {
        let path = locate(path);
        skep_read::text(&path, limit::CERTIFICATES).map_err(unreadable(&path))
    };
    let read_certificate = |path: &Path| {
        let pem = read(path)?;
        match skep_pki::valid_until(&pem) {
            Some(_) => Ok(pem),
            None => Err(refuse(format!(
                "{} does not begin with a certificate in PEM format",
                path.display()
            ))),
        }
    };
    let written = &keys.proxy.clone().unwrap_or_default();
    let mut proxy = Proxy::default();
    proxy.logs_requests = written.log_requests;
    proxy.image = written.image.clone().unwrap_or(proxy.image);
    for one in &written.certificates {
        proxy.certificates.push((read_certificate(&one.certificate)?, read(&one.key)?.into()));
    }
    for text in &written.trusted_proxies {
        let network = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        let invalid = |_| {
            refuse(format!(
                "`trusted-proxies` takes addresses and networks such as 10.1.0.0/16, not `{text}`"
            ))
        };
        proxy.trusted_proxies.push(network.map_err(invalid)?.trunc());
    }
    proxy.accepts_proxy_protocol = written.proxy_protocol == Some(true);
    if proxy.accepts_proxy_protocol && proxy.trusted_proxies.is_empty() {
        return Err(refuse(
            "`proxy-protocol` needs the addresses of your load balancers in `trusted-proxies`"
                .into(),
        ));
    }
    proxy.nodes = read_nodes(written)?;
    if is_local && written.acme_server.is_none() {
        if proxy.nodes.len() > 1 && proxy.certificates.is_empty() {
            return Err(refuse(
                "several `nodes` on a local cluster need `acme-server` or `certificates`, because each would have its own CA".into(),
            ));
        }
        return Ok(proxy);
    }
    let mut acme = Acme::default();
    acme.server = written.acme_server.clone().unwrap_or(acme.server);
    acme.email.clone_from(&written.email);
    acme.ca = written.acme_ca.as_deref().map(read_certificate).transpose()?;
    // Caddy replaces what is in braces.
    let is_plain =
        |text: &str| !text.contains(|one: char| "{}".contains(one) || one.is_whitespace());
    if !acme.server.starts_with("https://") || !is_plain(&acme.server) {
        return Err(refuse(format!("`acme-server` is not an https URL: {}", acme.server)));
    }
    if let Some(email) =
        acme.email.as_ref().filter(|email| !email.contains('@') || !is_plain(email))
    {
        return Err(refuse(format!("`email` is not an address: {email}")));
    }
    proxy.acme = Some(acme);
    Ok(proxy)
}

fn read_nodes(written: &WrittenProxy) -> Result<Vec<String>, ClusterError> {
    let Some(nodes) = &written.nodes else { return Ok(Vec::new()) };
    if nodes.is_empty() {
        return Err(refuse(
            "`nodes` of [proxy] is empty: list the entrances, or remove the key".into(),
        ));
    }
    match nodes.iter().enumerate().find(|(index, name)| nodes[..*index].contains(name)) {
        Some((_, name)) => {
            Err(refuse(format!("`nodes` of [proxy] has `{}` twice", name.escape_debug())))
        }
        None => Ok(nodes.clone()),
    }
}

impl LocalPorts<'_> {
    /// Returns the port of this host for a port of the proxy. Adds one if there is none: the same, or a free one from `other`.
    fn publish(&mut self, port: u16, other: u16) -> u16 {
        let known = Vec::from_iter(
            self.of_file.iter().chain(self.recorded).filter(|one| one.protocol == Protocol::Tcp),
        );
        if let Some(known) = known.iter().find(|one| one.machine == port) {
            let known = **known;
            if !self.of_file.contains(&known) {
                self.of_file.push(known);
            }
            return known.host;
        }
        let is_free = |host: &u16| {
            known.iter().all(|one| one.host != *host)
                && TcpListener::bind((Ipv4Addr::LOCALHOST, *host)).is_ok()
        };
        let host = [port].into_iter().chain(other..other + 100).find(is_free).unwrap_or(other);
        self.of_file.push(Port { host, machine: port, protocol: Protocol::Tcp });
        host
    }
}
