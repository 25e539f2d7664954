//! The flags that `service create` and `service update` share.

use clap::Args;
use skep_service::{
    api::{EndpointMode, FailureAction, RestartCondition, UpdateOrder},
    spec::{
        Cpus, CredentialSpec, Health, KeyValue, Memory, Options, PositiveSpan, Ratio, Resources,
        Restart, Rollout, Span, Swap, Swapping, ValueError, Words,
        number::{count, signed},
        value::{any_ratio, parse_bool},
    },
};

use crate::args::docker::one_of;

/// Options of `create` and `update`.
#[derive(Debug, Args)]
pub struct ServiceFlags {
    #[command(flatten)]
    pub container: ContainerFlags,
    #[command(flatten)]
    pub tasks: TaskFlags,
    #[command(flatten)]
    pub rollout: RolloutFlags,
    #[command(flatten)]
    pub health: HealthFlags,
    #[command(flatten)]
    pub registry: RegistryFlags,
}

/// Flags about containers.
#[derive(Debug, Args)]
#[command(next_help_heading = "Container")]
pub struct ContainerFlags {
    /// Override the image's entrypoint
    #[arg(long, value_name = "COMMAND", allow_hyphen_values = true)]
    pub entrypoint: Option<Words>,
    /// Working directory
    #[arg(long, short, value_name = "PATH")]
    pub workdir: Option<String>,
    /// User or UID, optionally with :GROUP
    #[arg(long, short, value_name = "USER[:GROUP]")]
    pub user: Option<String>,
    /// Host name; may contain {{.Node.Hostname}} and similar
    #[arg(long, value_name = "NAME")]
    pub hostname: Option<String>,
    /// Run an init that forwards signals and reaps processes
    #[arg(long, value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    pub init: Option<bool>,
    /// Allocate a terminal
    #[arg(long, short, value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    pub tty: Option<bool>,
    /// Mount the root file system read-only
    #[arg(long, value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    pub read_only: Option<bool>,
    /// OOM score adjustment
    #[arg(long, value_name = "-1000..1000", value_parser = clap::value_parser!(i64).range(-1000..=1000), allow_negative_numbers = true)]
    pub oom_score_adj: Option<i64>,
    /// Add a Linux capability (repeatable)
    #[arg(long, value_name = "CAPABILITY")]
    pub cap_add: Vec<String>,
    /// Drop a Linux capability (repeatable)
    #[arg(long, value_name = "CAPABILITY")]
    pub cap_drop: Vec<String>,
    /// Signal to stop the container
    #[arg(long, value_name = "SIGNAL")]
    pub stop_signal: Option<String>,
    /// Time to stop before the container is killed [default: 10s]
    #[arg(long, value_name = "TIME")]
    pub stop_grace_period: Option<Span>,
    /// Logging driver
    #[arg(long, value_name = "DRIVER")]
    pub log_driver: Option<String>,
    /// Set a logging driver option (repeatable)
    #[arg(long, value_name = "KEY=VALUE")]
    pub log_opt: Vec<KeyValue>,
    /// Container isolation (Windows)
    #[arg(long, value_name = "ISOLATION")]
    pub isolation: Option<String>,
    /// Credential spec for a managed account (Windows)
    ///
    /// config://NAME, file://FILE or registry://VALUE.
    #[arg(long, value_name = "SPEC")]
    pub credential_spec: Option<CredentialSpec>,
}

/// Flags about tasks, what they may use and where they go.
#[derive(Debug, Args)]
#[command(next_help_heading = "Tasks")]
pub struct TaskFlags {
    /// Number of replicas, or of completions for a job
    #[arg(long, value_parser = count, value_name = "N")]
    pub replicas: Option<u64>,
    /// Maximum replicas per node; 0 is unlimited
    #[arg(long, value_parser = count, value_name = "N")]
    pub replicas_max_per_node: Option<u64>,
    /// Concurrent tasks of a job [default: as --replicas]
    #[arg(long, value_parser = count, value_name = "N")]
    pub max_concurrent: Option<u64>,
    /// Processor limit per task
    #[arg(long, value_name = "CPUS")]
    pub limit_cpu: Option<Cpus>,
    /// Memory limit per task
    #[arg(long, value_name = "SIZE")]
    pub limit_memory: Option<Memory>,
    /// Process limit per task; 0 is unlimited
    #[arg(long, value_parser = signed, value_name = "N")]
    pub limit_pids: Option<i64>,
    /// Processors to reserve per task
    #[arg(long, value_name = "CPUS")]
    pub reserve_cpu: Option<Cpus>,
    /// Memory to reserve per task
    #[arg(long, value_name = "SIZE")]
    pub reserve_memory: Option<Memory>,
    /// Swap per task; -1 is unlimited (API 1.52)
    #[arg(long, value_name = "SIZE", allow_hyphen_values = true)]
    pub memory_swap: Option<Swap>,
    /// Swappiness, 0 to 100; -1 is the node's default (API 1.52)
    #[arg(long, value_name = "-1..100", value_parser = clap::value_parser!(i64).range(-1..=100), allow_negative_numbers = true)]
    pub memory_swappiness: Option<i64>,
    /// When to restart a task [default: any]
    #[arg(long, value_parser = one_of::<RestartCondition>(&["none", "on-failure", "any"]), value_name = "WHEN")]
    pub restart_condition: Option<RestartCondition>,
    /// Delay between restarts [default: 5s]
    #[arg(long, value_name = "TIME")]
    pub restart_delay: Option<Span>,
    /// Maximum restarts; 0 is unlimited
    #[arg(long, value_parser = count, value_name = "N")]
    pub restart_max_attempts: Option<u64>,
    /// Time window for counting restarts
    #[arg(long, value_name = "TIME")]
    pub restart_window: Option<Span>,
    /// DNS for the name: virtual IP or task IPs [default: vip]
    #[arg(long, ignore_case = true, value_parser = one_of::<EndpointMode>(&["vip", "dnsrr"]), value_name = "MODE")]
    pub endpoint_mode: Option<EndpointMode>,
}

/// Flags about updates and rollbacks.
#[derive(Debug, Args)]
#[command(next_help_heading = "Updates and rollbacks")]
pub struct RolloutFlags {
    /// Tasks to update at once; 0 is all [default: 1]
    #[arg(long, value_parser = count, value_name = "N")]
    pub update_parallelism: Option<u64>,
    /// Delay between updates [default: 0s]
    #[arg(long, value_name = "TIME")]
    pub update_delay: Option<Span>,
    /// Time to monitor a new task for failure [default: 5s]
    #[arg(long, value_name = "TIME")]
    pub update_monitor: Option<Span>,
    /// Action when an update fails [default: pause]
    #[arg(long, value_parser = one_of::<FailureAction>(&["pause", "continue", "rollback"]), value_name = "ACTION")]
    pub update_failure_action: Option<FailureAction>,
    /// Tolerated failure ratio, 0 to 1 [default: 0]
    #[arg(long, value_name = "RATIO")]
    pub update_max_failure_ratio: Option<Ratio>,
    /// Order of stopping and starting [default: stop-first]
    #[arg(long, value_parser = one_of::<UpdateOrder>(&["start-first", "stop-first"]), value_name = "ORDER")]
    pub update_order: Option<UpdateOrder>,
    /// Tasks to roll back at once; 0 is all [default: 1]
    #[arg(long, value_parser = count, value_name = "N")]
    pub rollback_parallelism: Option<u64>,
    /// Delay between rollbacks [default: 0s]
    #[arg(long, value_name = "TIME")]
    pub rollback_delay: Option<Span>,
    /// Time to monitor a rolled back task [default: 5s]
    #[arg(long, value_name = "TIME")]
    pub rollback_monitor: Option<Span>,
    /// Action when a rollback fails [default: pause]
    #[arg(long, value_parser = one_of::<FailureAction>(&["pause", "continue"]), value_name = "ACTION")]
    pub rollback_failure_action: Option<FailureAction>,
    /// Tolerated failure ratio, 0 to 1 [default: 0]
    #[arg(long, value_parser = any_ratio, value_name = "RATIO")]
    pub rollback_max_failure_ratio: Option<Ratio>,
    /// Order of stopping and starting [default: stop-first]
    #[arg(long, value_parser = one_of::<UpdateOrder>(&["start-first", "stop-first"]), value_name = "ORDER")]
    pub rollback_order: Option<UpdateOrder>,
}

/// Flags about health.
#[derive(Debug, Args)]
#[command(next_help_heading = "Health")]
pub struct HealthFlags {
    /// Command that checks the container's health
    #[arg(long, value_name = "COMMAND", allow_hyphen_values = true)]
    pub health_cmd: Option<String>,
    /// Time between checks
    #[arg(long, value_name = "TIME")]
    pub health_interval: Option<PositiveSpan>,
    /// Timeout of a check
    #[arg(long, value_name = "TIME")]
    pub health_timeout: Option<PositiveSpan>,
    /// Consecutive failures until unhealthy
    #[arg(long, value_parser = parse_retries, value_name = "N")]
    pub health_retries: Option<u64>,
    /// Time after a start in which failures do not count
    #[arg(long, value_name = "TIME")]
    pub health_start_period: Option<PositiveSpan>,
    /// Time between checks during the start period (API 1.44)
    #[arg(long, value_name = "TIME")]
    pub health_start_interval: Option<PositiveSpan>,
    /// Disable the image's health check
    #[arg(long)]
    pub no_healthcheck: bool,
}

/// Flags about the image's registry.
#[derive(Debug, Args)]
#[command(next_help_heading = "Registry")]
pub struct RegistryFlags {
    /// Send registry credentials to the nodes
    ///
    /// From docker's configuration and its credential helpers.
    #[arg(long)]
    pub with_registry_auth: bool,
    /// Do not look up the image's digest and platforms
    #[arg(long)]
    pub no_resolve_image: bool,
}

/// With docker this number has a sign.
fn parse_retries(text: &str) -> Result<u64, ValueError> {
    count(text.strip_prefix('+').unwrap_or(text))
}

impl ServiceFlags {
    /// The swap of each task.
    pub(crate) fn swapping(&self) -> Swapping {
        Swapping::new(self.tasks.memory_swap, self.tasks.memory_swappiness)
    }

    /// The options that both commands share.
    pub(super) fn options(self) -> (Options, RegistryFlags) {
        let Self { container, tasks, rollout, health, registry } = self;
        let options = Options {
            entrypoint: container.entrypoint,
            hostname: container.hostname,
            workdir: container.workdir,
            user: container.user,
            credential_spec: container.credential_spec,
            init: container.init,
            isolation: container.isolation,
            tty: container.tty,
            read_only: container.read_only,
            oom_score_adj: container.oom_score_adj,
            stop_signal: container.stop_signal,
            stop_grace_period: container.stop_grace_period,
            cap_add: container.cap_add,
            cap_drop: container.cap_drop,
            log_driver: container.log_driver,
            log_options: container.log_opt,
            resources: Resources {
                limit_cpu: tasks.limit_cpu,
                limit_memory: tasks.limit_memory,
                limit_pids: tasks.limit_pids,
                reserve_cpu: tasks.reserve_cpu,
                reserve_memory: tasks.reserve_memory,
                generic: Vec::new(),
            },
            restart: Restart {
                condition: tasks.restart_condition,
                delay: tasks.restart_delay,
                max_attempts: tasks.restart_max_attempts,
                window: tasks.restart_window,
            },
            replicas_max_per_node: tasks.replicas_max_per_node,
            replicas: tasks.replicas,
            max_concurrent: tasks.max_concurrent,
            endpoint_mode: tasks.endpoint_mode,
            update: Rollout {
                parallelism: rollout.update_parallelism,
                delay: rollout.update_delay,
                monitor: rollout.update_monitor,
                failure_action: rollout.update_failure_action,
                max_failure_ratio: rollout.update_max_failure_ratio,
                order: rollout.update_order,
            },
            rollback: Rollout {
                parallelism: rollout.rollback_parallelism,
                delay: rollout.rollback_delay,
                monitor: rollout.rollback_monitor,
                failure_action: rollout.rollback_failure_action,
                max_failure_ratio: rollout.rollback_max_failure_ratio,
                order: rollout.rollback_order,
            },
            health: Health {
                test: health.health_cmd.map(Health::shell),
                interval: health.health_interval,
                timeout: health.health_timeout,
                retries: health.health_retries,
                start_period: health.health_start_period,
                start_interval: health.health_start_interval,
                none: health.no_healthcheck,
            },
            ..Options::default()
        };
        (options, registry)
    }
}
