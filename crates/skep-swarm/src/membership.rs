//! Initialize, join and leave a swarm; join tokens.

use std::{net::SocketAddr, ops::ControlFlow, time::Duration};

use secrecy::{ExposeSecret, SecretString};
use serde_json::{Value, json};
use skep_context::{Polled, Unmet, break_if, deadline_after, pause, poll_for, scaled};
use skep_model::Role;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{
    NodeState, Swarm,
    cause::Cause,
    error::SwarmError,
    local::LocalState,
    local_state::LocalNodeState,
    node::NodeId,
    options::{InitOptions, JoinOptions, Joined, Tokens},
    pool,
    retry::RETRY_INTERVAL,
};

const INIT: &str = "initialize a swarm";
const JOIN: &str = "join the swarm";
const LEAVE: &str = "leave the swarm";
const TOKENS: &str = "read the join tokens";
const ROTATE: &str = "rotate the join token";

/// Timeout for a CA rotation, which takes 5 to 10 s on emulated machines.
const ROTATION_TIMEOUT: Duration = Duration::from_secs(30);

/// Timeout for leaving. Engines wait up to 15 s for their own components to stop.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(60);

/// Time without a node ID after which a join counts as failed. When a member's engine starts, it
/// reads its node ID within a few milliseconds.
const NODE_ID_TIMEOUT: Duration = Duration::from_millis(500);

/// Timeout for initializing a swarm. A forced new swarm stops the node first.
const INIT_TIMEOUT: Duration = Duration::from_secs(60);

impl Swarm {
    /// Initializes a swarm with this node as its first manager. Does nothing if the node is already
    /// a manager at this advertise address.
    ///
    /// # Errors
    /// [`SwarmError::Pool`] and [`SwarmError::Setting`] without a request; [`SwarmError::Stuck`]
    /// for a locked, failed or pending node; [`SwarmError::Refused`], with
    /// [`Cause::AlreadyInSwarm`] for a worker or a manager at another address;
    /// [`SwarmError::Engine`].
    pub async fn init(
        &self,
        options: &InitOptions,
        cancel: &CancellationToken,
    ) -> Result<Joined, SwarmError> {
        pool::check(&options.pools, options.subnet_size, &[])?;
        options.settings.check()?;
        let engine = self.engine.with_deadline(scaled(INIT_TIMEOUT));
        let posted = engine.post_json("/swarm/init", &[], &init_body(options), cancel).await;
        let error = match posted.map_err(|error| SwarmError::of(INIT, error)) {
            Ok(Value::String(id)) => return Ok(Joined { node: NodeId::new(id), already: false }),
            Ok(_) => return Err(SwarmError::Incomplete { action: INIT, field: "node ID" }),
            Err(error) => error,
        };
        if error.cause() != Some(Cause::AlreadyInSwarm) {
            return Err(error);
        }
        let local = self.local(cancel).await?;
        match (local.state, local.node) {
            (LocalNodeState::Active, Some(node))
                if local.is_manager && local.address == options.addresses.advertise.host() =>
            {
                Ok(Joined { node, already: true })
            }
            (LocalNodeState::Active | LocalNodeState::Inactive, _) => Err(error),
            (state, _) => Err(SwarmError::Stuck { action: INIT, state, reason: local.error }),
        }
    }

    /// Makes this node the only manager of the swarm whose state it has, and keeps all settings.
    ///
    /// After a forced initialization, the engine merges the request's settings into the swarm's. Even empty ones disable
    /// autolock, and rotate a CA that was rotated before. So this sends some that it rejects at that last step.
    ///
    /// # Errors
    /// [`SwarmError::Refused`], [`SwarmError::Engine`].
    pub async fn restart_alone(
        &self,
        address: std::net::IpAddr,
        cancel: &CancellationToken,
    ) -> Result<(), SwarmError> {
        self.restart_alone_at(&address.into(), cancel).await
    }

    /// As [`restart_alone`](Self::restart_alone), with all addresses of the node.
    ///
    /// # Errors
    /// [`SwarmError::Refused`], [`SwarmError::Engine`].
    pub async fn restart_alone_at(
        &self,
        addresses: &crate::Addresses,
        cancel: &CancellationToken,
    ) -> Result<(), SwarmError> {
        const INVALID: &str = "keep-the-settings";
        let mut options = InitOptions::new(std::net::Ipv4Addr::UNSPECIFIED.into());
        (options.addresses, options.force_new_cluster) = (addresses.clone(), true);
        let mut body = init_body(&options);
        body["Spec"]["CAConfig"]["ExternalCAs"] = json!([{"Protocol": INVALID}]);
        let is_last_step =
            |said: &str| said.contains("error updating cluster settings") && said.contains(INVALID);
        match self
            .engine
            .with_deadline(scaled(INIT_TIMEOUT))
            .post_json("/swarm/init", &[], &body, cancel)
            .await
        {
            Err(error) if !error.api().is_some_and(|(_, said)| is_last_step(said)) => {
                Err(SwarmError::of(INIT, error))
            }
            _ => Ok(()),
        }
    }

    /// Joins the swarm of the token and the managers' addresses. Does nothing for a member (its
    /// role is not checked), and waits for a join in progress. A join that never reached a manager
    /// is undone, so that the next one can start over. One that received an identity is kept,
    /// because the managers may count it already: it continues inside the engine, as does a
    /// canceled join, or one with a deadline below the 20 s in which an engine cannot be stopped.
    /// The next join finds it.
    ///
    /// Nodes may join all at once: see the crate's documentation.
    ///
    /// # Errors
    /// [`SwarmError::OtherSwarm`], [`SwarmError::Stuck`], [`SwarmError::JoinDeadline`],
    /// [`SwarmError::Refused`], [`SwarmError::Engine`].
    pub async fn join(
        &self,
        options: &JoinOptions,
        cancel: &CancellationToken,
    ) -> Result<Joined, SwarmError> {
        let end = deadline_after(options.deadline);
        let mut remotes = options.remotes.iter().cycle().copied();
        let mut untried = options.remotes.len();
        let mut may_discard = true;
        loop {
            let Some(remote) = remotes.next() else {
                return Err(SwarmError::Incomplete { action: JOIN, field: "manager address" });
            };
            untried = untried.saturating_sub(1);
            let left = end.saturating_duration_since(Instant::now());
            let engine = self.engine.with_deadline(left);
            let posted =
                engine.post_json("/swarm/join", &[], &join_body(options, remote), cancel).await;
            let Err(error) = posted else {
                return self.wait_joined(options, end, false, cancel).await;
            };
            let error = SwarmError::of(JOIN, error);
            let in_time = Instant::now() + RETRY_INTERVAL < end;
            match error.cause() {
                Some(Cause::AlreadyInSwarm) => {
                    if may_discard && self.is_leftover(options, cancel).await? {
                        self.leave(false, cancel).await?;
                        // Leave only once, because a second attempt would not change the state.
                        may_discard = false;
                        continue;
                    }
                    return self.wait_joined(options, end, true, cancel).await;
                }
                Some(Cause::StillJoining) => {
                    return self.wait_joined(options, end, false, cancel).await;
                }
                Some(Cause::ManagerUnreachable) if untried > 0 && in_time => {}
                Some(_) if is_late(&error) && in_time => pause(cancel, RETRY_INTERVAL).await,
                Some(cause) if cause.may_pass() && in_time => {
                    pause(cancel, RETRY_INTERVAL).await;
                }
                _ => return Err(error),
            }
        }
    }

    /// Waits until the node is in the swarm. `already`: it was a member before.
    async fn wait_joined(
        &self,
        options: &JoinOptions,
        end: Instant,
        already: bool,
        cancel: &CancellationToken,
    ) -> Result<Joined, SwarmError> {
        let polled = poll_for(
            "the end of a join",
            cancel,
            RETRY_INTERVAL,
            end - RETRY_INTERVAL,
            async || {
                let local = self.local(cancel).await?;
                match (local.state, local.node.clone()) {
                    (LocalNodeState::Active, Some(node)) => {
                        if already && !is_same_swarm(&local, &node, options) {
                            return Err(SwarmError::OtherSwarm { node });
                        }
                        Ok(ControlFlow::Break(Some(Joined { node, already })))
                    }
                    (LocalNodeState::Locked, _) => Err(join_error(local)),
                    // The engine has abandoned the join in the meantime.
                    (LocalNodeState::Inactive, _) => Ok(ControlFlow::Break(None)),
                    // A member without a connection to its managers reports an error until it has found
                    // them.
                    (
                        LocalNodeState::Error | LocalNodeState::Pending | LocalNodeState::Active,
                        _,
                    ) => Ok(ControlFlow::Continue(local)),
                }
            },
        );
        match polled.await?.met() {
            Ok(Some(joined)) => return Ok(joined),
            Err(local) if local.state != LocalNodeState::Pending || !local.has_never_joined() => {
                return Err(join_error(local));
            }
            // Without force, so that the engine can reject this if the node is a manager.
            Err(_) => drop(self.leave(false, cancel).await?),
            Ok(None) => {}
        }
        let remotes: Vec<String> = options.remotes.iter().map(ToString::to_string).collect();
        Err(SwarmError::JoinDeadline {
            remotes: remotes.join(", "),
            deadline: options.deadline,
            reason: "this node got no response from a manager, so the attempt was canceled"
                .to_owned(),
        })
    }

    /// Whether the engine has a pending join to another swarm, and is not a member of any.
    async fn is_leftover(
        &self,
        options: &JoinOptions,
        cancel: &CancellationToken,
    ) -> Result<bool, SwarmError> {
        let polled = poll_for(
            "a node ID",
            cancel,
            RETRY_INTERVAL,
            deadline_after(scaled(NODE_ID_TIMEOUT)),
            async || {
                let local = self.local(cancel).await?;
                Ok::<_, SwarmError>(break_if(!is_leftover(&local, options)))
            },
        );
        Ok(matches!(polled.await?, Polled::Late(())))
    }

    /// Lets the node leave its swarm. Returns whether it was in one. Managers list it as down until
    /// it is removed there ([`Swarm::remove`]).
    ///
    /// # Errors
    /// [`SwarmError::Refused`], with [`Cause::ManagerLeaves`] for a manager without `force`;
    /// [`SwarmError::Engine`].
    pub async fn leave(&self, force: bool, cancel: &CancellationToken) -> Result<bool, SwarmError> {
        let query: &[_] = if force { &[("force", "true")] } else { &[] };
        let engine = self.engine.with_deadline(scaled(LEAVE_TIMEOUT));
        match engine.post_json("/swarm/leave", query, &(), cancel).await {
            Ok(_) => Ok(true),
            Err(error) => match SwarmError::of(LEAVE, error) {
                error if error.cause() == Some(Cause::NotInSwarm) => Ok(false),
                error => Err(error),
            },
        }
    }

    /// The swarm's join tokens. The end of a CA rotation replaces them, so this waits up to 30 s for one that is in
    /// progress, unless a node is down. If [`Swarm::is_rotating_ca`] afterwards, the tokens only work until its end.
    ///
    /// # Errors
    /// [`SwarmError::Refused`] if the node is not a manager; [`SwarmError::Engine`].
    pub async fn tokens(&self, cancel: &CancellationToken) -> Result<Tokens, SwarmError> {
        let settled = poll_for(
            "the end of a CA rotation",
            cancel,
            RETRY_INTERVAL,
            deadline_after(scaled(ROTATION_TIMEOUT)),
            async || {
                let swarm = self.swarm_object(TOKENS, cancel).await?;
                let changes = swarm["RootRotationInProgress"] == true
                    && self.nodes(cancel).await?.iter().all(|node| node.state != NodeState::Down);
                let reason = changes.then_some("some nodes have their old certificates");
                Ok::<_, SwarmError>(Unmet::continue_if(reason, swarm))
            },
        );
        let swarm = settled.await?.met().unwrap_or_else(|late| late.seen);
        let token = |field: &'static str| {
            let token = swarm["JoinTokens"][field].as_str();
            token.map(SecretString::from).ok_or(SwarmError::Incomplete { action: TOKENS, field })
        };
        Ok(Tokens { manager: token("Manager")?, worker: token("Worker")? })
    }

    /// Replaces the join token of a role, and returns both tokens. Existing nodes are not affected.
    ///
    /// # Errors
    /// As [`Swarm::tokens`].
    pub async fn rotate(
        &self,
        role: Role,
        cancel: &CancellationToken,
    ) -> Result<Tokens, SwarmError> {
        let which = match role {
            Role::Manager => "rotateManagerToken",
            Role::Worker => "rotateWorkerToken",
        };
        self.edit_swarm(ROTATE, &[(which, "true")], cancel, |_| Ok(())).await?;
        self.tokens(cancel).await
    }
}

fn init_body(options: &InitOptions) -> Value {
    let mut body = json!({
        "ListenAddr": options.addresses.listen.to_string(),
        "AdvertiseAddr": options.addresses.advertise.to_string(),
        "DataPathAddr": options.addresses.data_path.to_string(),
        "Availability": options.availability,
    });
    let mut size = options.subnet_size;
    if !options.pools.is_empty() {
        body["DefaultAddrPool"] = json!(options.pools);
        // Without this field, the swarm's networks would get no addresses.
        size = size.or(Some(pool::DEFAULT_SUBNET));
    }
    if let Some(size) = size {
        body["SubnetSize"] = size.into();
    }
    if let Some(port) = options.data_path_port {
        body["DataPathPort"] = port.into();
    }
    // The engine merges this with its defaults, so only include requested values.
    let mut spec = Value::Null;
    if options.settings.apply(&mut spec, None) {
        body["Spec"] = spec;
    }
    if options.settings.autolock == Some(true) {
        body["AutoLockManagers"] = true.into();
    }
    if options.force_new_cluster {
        body["ForceNewCluster"] = true.into();
    }
    body
}

fn join_body(options: &JoinOptions, remote: SocketAddr) -> Value {
    json!({
        "ListenAddr": options.addresses.listen.to_string(),
        "AdvertiseAddr": options.addresses.advertise.to_string(),
        "DataPathAddr": options.addresses.data_path.to_string(),
        "RemoteAddrs": [remote.to_string()],
        "JoinToken": options.token.expose_secret(),
        "Availability": options.availability,
    })
}

/// Whether a manager exists but did not respond in time, for example because many nodes join at
/// once.
fn is_late(error: &SwarmError) -> bool {
    let SwarmError::Refused { cause: Cause::ManagerUnreachable, source, .. } = error else {
        return false;
    };
    source.api().is_some_and(|(_, message)| message.to_lowercase().contains("deadline exceeded"))
}

/// Derives the result of a join from the engine's state.
fn join_error(local: LocalState) -> SwarmError {
    let reason = match (local.state, &local.node) {
        (LocalNodeState::Pending, Some(node)) if local.error.is_empty() => format!("it is {node}"),
        _ => local.error,
    };
    SwarmError::Stuck { action: JOIN, state: local.state, reason }
}

/// Whether the engine shows a failed join that cannot become this one.
fn is_leftover(local: &LocalState, options: &JoinOptions) -> bool {
    let never_joined = local.has_never_joined();
    match local.state {
        // A failed member looks the same, so the caller must decide.
        LocalNodeState::Error => never_joined && options.discard_leftover,
        LocalNodeState::Pending => never_joined && !knows_a_manager(local, options),
        LocalNodeState::Inactive | LocalNodeState::Active | LocalNodeState::Locked => false,
    }
}

fn knows_a_manager(local: &LocalState, options: &JoinOptions) -> bool {
    let is_named = |address: &str| options.remotes.iter().any(|one| one.to_string() == address);
    local.managers.iter().any(|manager| is_named(&manager.address))
}

/// Whether a node's current swarm is the one to join.
fn is_same_swarm(local: &LocalState, node: &NodeId, options: &JoinOptions) -> bool {
    match &options.members {
        Some(members) => members.contains(node),
        None => knows_a_manager(local, options),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{local::RemoteManager, spec::SwarmUpdate};

    fn options() -> JoinOptions {
        JoinOptions::new(
            "172.31.0.2:2377".parse().unwrap(),
            SecretString::from("SWMTKN-1-aaaa-bbbb"),
            "172.31.0.3".parse().unwrap(),
        )
    }

    fn member(id: &str, manager: &str) -> (LocalState, NodeId) {
        let node = NodeId::new(id);
        let state = LocalState {
            state: LocalNodeState::Active,
            node: Some(node.clone()),
            address: "172.31.0.3".to_owned(),
            is_manager: false,
            error: String::new(),
            cluster: None,
            tls_info: Value::Null,
            auto_lock: false,
            managers: vec![RemoteManager { node: NodeId::new("m1"), address: manager.to_owned() }],
        };
        (state, node)
    }

    #[test]
    fn an_engine_is_told_the_size_of_subnets() {
        let pools = vec!["10.32.0.0/12".parse().unwrap()];
        let options = InitOptions { pools, ..InitOptions::new("172.31.0.2".parse().unwrap()) };
        assert_eq!(init_body(&options)["SubnetSize"], 24);
        assert_eq!(init_body(&InitOptions { subnet_size: Some(26), ..options })["SubnetSize"], 26);
    }

    #[test]
    fn a_member_is_known_by_the_managers_list_before_any_address() {
        let (local, node) = member("w1", "172.31.0.2:2377");
        assert!(is_same_swarm(&local, &node, &options()));
        let members = Some(vec![NodeId::new("m1")]);
        assert!(!is_same_swarm(&local, &node, &JoinOptions { members, ..options() }));
        let (local, node) = member("w1", "10.9.9.9:2377");
        assert!(!is_same_swarm(&local, &node, &options()));
        let members = Some(vec![NodeId::new("w1")]);
        assert!(is_same_swarm(&local, &node, &JoinOptions { members, ..options() }));
    }

    #[test]
    fn a_possible_manager_must_not_leave() {
        let state = |state, node: Option<&str>, spoken: bool| {
            let spoken = if spoken { "m1" } else { "" };
            let manager =
                RemoteManager { node: NodeId::new(spoken), address: "10.9.9.9:2377".into() };
            let (local, _) = member("x", "10.9.9.9:2377");
            LocalState { state, node: node.map(NodeId::new), managers: vec![manager], ..local }
        };
        use LocalNodeState::{Active, Error, Inactive, Locked, Pending};
        let allowed = JoinOptions { discard_leftover: true, ..options() };
        for (local, leftover, with_leave, may_be_manager) in [
            (state(Pending, None, false), true, true, false),
            (state(Pending, Some("w1"), false), false, false, true),
            (state(Pending, None, true), false, false, true),
            (state(Error, None, false), false, true, true),
            (state(Error, Some("w1"), false), false, false, true),
            (state(Locked, None, false), false, false, true),
            (state(Active, Some("w1"), true), false, false, false),
            (state(Inactive, None, false), false, false, false),
        ] {
            assert_eq!(is_leftover(&local, &options()), leftover, "{local:?}");
            assert_eq!(is_leftover(&local, &allowed), with_leave, "{local:?}");
            assert_eq!(local.may_be_manager(), may_be_manager, "{local:?}");
        }
    }

    #[test]
    fn a_token_is_not_shown() {
        assert!(!format!("{:?}", options()).contains("SWMTKN"));
        assert_eq!(
            join_body(&options(), "[fd00::2]:2377".parse().unwrap())["RemoteAddrs"][0],
            "[fd00::2]:2377"
        );
    }

    #[test]
    fn what_is_not_said_is_left_to_the_engine() {
        let plain = InitOptions::new("172.31.0.2".parse().unwrap());
        assert_eq!(
            init_body(&plain),
            json!({"ListenAddr": "0.0.0.0:2377", "AdvertiseAddr": "172.31.0.2",
                   "DataPathAddr": "172.31.0.2", "Availability": "active"})
        );
        let pools = vec!["10.77.0.0/16".parse().unwrap()];
        let settings = SwarmUpdate { autolock: Some(true), ..SwarmUpdate::default() };
        let force_new_cluster = true;
        let options =
            InitOptions { pools, subnet_size: Some(26), settings, force_new_cluster, ..plain };
        let body = init_body(&options);
        assert_eq!(body["DefaultAddrPool"], json!(["10.77.0.0/16"]));
        assert_eq!(body["SubnetSize"], 26);
        assert_eq!(body["Spec"], json!({"EncryptionConfig": {"AutoLockManagers": true}}));
        assert_eq!(
            (&body["AutoLockManagers"], &body["ForceNewCluster"]),
            (&json!(true), &json!(true))
        );
    }
}
