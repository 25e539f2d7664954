//! Tests with real machines, and others that not every host can run. Each has its own store and cluster, and checks for
//! leftovers at its end.
//!
//! Tests without their requirements are skipped with a reason, or fail with `--strict`; a run without any test fails in
//! `needs::something_runs`.

mod advice;
mod applications;
mod by_hand;
mod certificates;
mod compose;
mod conflicts;
mod conformance;
mod convergence;
mod copies;
mod dashboard;
mod desired;
mod developing;
mod disks;
mod docker_cli;
mod docker_machine;
mod documented;
mod exports;
mod failing_services;
mod faults;
mod flags;
mod guards;
mod hosts;
mod images;
mod installed;
mod intercepted;
mod interrupted;
mod iso;
mod jobs;
mod library;
mod logs;
mod managers;
mod needs;
mod outages;
mod previews;
mod probe;
mod production;
mod recovery;
mod reliability;
mod remote_engine;
mod seen;
mod services_made;
mod stacks;
mod virtual_machines;
mod virtualbox;
mod walkthrough;
mod without_virtualbox;

use std::process::ExitCode;

use libtest_mimic::Arguments;

use self::needs::Need;

/// A test and its requirements.
struct Test {
    name: String,
    needs: Vec<Need>,
    run: Box<dyn FnOnce() + Send>,
}

impl Test {
    fn new(name: impl Into<String>, needs: &[Need], run: impl FnOnce() + Send + 'static) -> Self {
        Self { name: name.into(), needs: needs.to_vec(), run: Box::new(run) }
    }
}

macro_rules! tests {
    ($needs:expr, $module:ident :: { $($name:ident),* $(,)? }) => {
        [$(Test::new(
            concat!(stringify!($module), "::", stringify!($name)),
            $needs,
            $module::$name,
        )),*]
    };
}

fn main() -> ExitCode {
    use Need::{Browser, Compose, Debootstrap, DockerCli, Engine, Pc, Qemu, Release, VirtualBox};
    let arguments = Arguments::from_args();
    let mut tests = Vec::new();
    tests.extend(tests!(&[Engine], walkthrough::{four_nodes_from_nothing_to_nothing}));
    tests.extend(tests!(&[DockerCli, Compose], compose::{
        the_merged_files_mean_what_they_do_for_compose,
    }));
    tests.extend(tests!(&[Engine], services_made::{
        they_are_created_and_updated_as_docker_does,
    }));
    tests.extend(tests!(&[Engine, DockerCli], docker_cli::{
        the_real_cli_speaks_to_a_machine,
    }));
    tests.extend(tests!(&[Engine, DockerCli], conformance::{
        the_docker_cli_and_skep_print_the_same,
    }));
    tests.extend(tests!(&[Engine, DockerCli], intercepted::{
        images_come_from_registries_once_the_root_is_known,
    }));
    tests.extend(tests!(&[Engine, DockerCli, Debootstrap], remote_engine::{
        a_cluster_needs_only_ssh_and_busybox,
    }));
    tests.extend(tests!(&[Engine, DockerCli], library::{programs_use_clusters}));
    tests.extend(tests!(&[Engine], desired::{a_file_is_edited_and_the_cluster_follows}));
    tests.extend(tests!(&[Engine, DockerCli], documented::{
        in_skeps_words_on_containers,
    }));
    tests.extend(tests!(&[Engine, DockerCli], documented::{
        in_dockers_words_on_containers,
    }));
    tests.extend(tests!(&[Engine, DockerCli, Qemu], documented::{
        in_skeps_words_on_qemu,
    }));
    tests.extend(tests!(&[Engine, DockerCli], developing::{
        the_page_is_followed_on_containers,
        daily_work_is_done_on_containers,
    }));
    tests
        .extend(tests!(&[Engine, DockerCli, Compose], developing::{the_example_runs_with_compose}));
    tests.extend(tests!(&[Engine, DockerCli, Qemu], developing::{
        the_page_is_followed_on_qemu,
        directories_are_mounted_on_qemu,
    }));
    tests.extend(tests!(&[Engine, DockerCli], developing::{
        faults_cost_no_data,
        jobs_run_once_despite_faults,
    }));
    tests.extend(tests!(&[Engine], certificates::{
        installed_on_machines_that_run,
        given_at_creation,
        for_one_registry_only,
    }));
    tests.extend(tests!(&[Engine, DockerCli], faults::{
        machines_removed_without_skep_are_recreated,
        machines_stopped_without_skep_are_started,
        a_connected_node_that_stays_down_is_repaired,
        machines_are_switched_by_name,
        a_machine_with_another_host_key_is_rejected,
    }));
    tests.extend(tests!(&[Engine, DockerCli], faults::{
        damaged_and_lost_store_files_are_restored,
    }));
    tests.extend(tests!(&[Engine, DockerCli, Debootstrap], hosts::{
        a_host_is_taken_over_ssh_and_given_back,
        a_hardened_host_is_reached_as_ssh_reaches_it,
    }));
    tests.extend(tests!(&[Engine, DockerCli, Debootstrap], production::{
        the_page_is_followed_with_two_stores,
    }));
    tests.extend(tests!(&[Engine, DockerCli, Debootstrap, Need::Seaweedfs], production::{
        backups_restore_volumes_swarms_and_copies,
        backups_survive_their_faults,
    }));
    tests.extend(
        tests!(&[Engine, DockerCli, Debootstrap, Need::EarlierRelease("91d833e6")], production::{
            a_cluster_of_an_earlier_release_changes_over,
        }),
    );
    tests.extend(
        tests!(&[Engine, DockerCli, Debootstrap, Need::EarlierRelease("4984af69")], production::{
            the_safe_defaults_lose_no_request_of_a_file_from_init,
            the_safe_defaults_lose_no_request_of_a_written_file,
        }),
    );
    tests.extend(tests!(&[Engine, DockerCli, Debootstrap, Pc, Need::ArmTools], production::{
        the_node_program_reaches_an_arm_host,
    }));
    tests.extend(tests!(&[Engine, DockerCli, Debootstrap, Qemu, Pc], production::{
        virtual_hosts_encrypt_their_traffic,
    }));
    tests.extend(tests!(&[Engine, DockerCli, Debootstrap], production::{
        faults_are_refused_or_survived,
        backups_outlast_all_hosts,
        hosts_are_replaced,
        rollbacks_restore_whole_stacks,
        strangers_reach_only_public_ports,
        outages_hide_no_fault_and_undo_no_fix,
        a_file_without_keys_is_safe,
        changes_of_an_admin_are_repaired,
        backups_have_volumes_that_belong_together,
        the_manuals_dumps_have_all_databases_and_roles,
        no_dump_and_no_failed_restore_costs_data,
        a_restored_copy_reaches_nothing_outside,
        edits_cost_no_data,
        private_images_outlast_their_login,
        debian_12_gets_its_engine,
        distant_hosts_get_each_layer_once,
        the_site_outlasts_each_of_three_entrances,
        entrances_are_upgraded_and_restored,
        each_trouble_is_one_alert_and_one_all_clear,
        alerts_outlast_the_quorum_and_the_receiver,
    }));
    tests.extend(tests!(&[Engine, DockerCli, Debootstrap, Release], installed::{
        from_a_package_on_stable,
        from_the_script_on_oldstable,
    }));
    tests.extend(tests!(&[Engine, DockerCli], conflicts::{
        two_ups_at_once,
        a_subnet_that_is_taken,
        a_cluster_of_another_store,
    }));
    tests.extend(tests!(&[Engine, DockerCli], convergence::{
        services_that_do_not_converge_have_a_reason,
        a_node_dies_while_skep_waits,
    }));
    tests.extend(tests!(&[Engine], stacks::{
        they_are_deployed_and_pruned_as_docker_does,
    }));
    tests.extend(tests!(&[Engine, DockerCli], managers::{
        three_managers_survive_one,
        a_manager_that_lost_its_disk_is_replaced,
        removed_workers_leave_no_node,
    }));
    tests.extend(tests!(&[Engine, DockerCli], outages::{a_service_survives_machine_failures}));
    tests.extend(tests!(&[Engine, DockerCli], jobs::{
        a_job_creates_machines_and_reports_them_without_secrets,
    }));
    tests.extend(
        tests!(&[Engine, DockerCli], reliability::{commands_keep_the_quorum_and_the_services}),
    );
    tests.extend(tests!(&[Engine, Debootstrap], recovery::{the_same_swarm_returns}));
    tests.extend(tests!(&[Engine, DockerCli, Debootstrap], recovery::{
        faults_cost_no_swarm,
        databases_keep_their_sums,
        faults_leave_no_writer_paused,
        an_old_worker_is_backed_up_and_upgraded,
        checks_find_each_problem,
        the_oldest_engine_is_upgraded_to_the_newest,
        a_drill_has_the_engine_of_its_backup,
        hosts_are_upgraded_and_recovered,
    }));
    tests.extend(tests!(&[Engine, Qemu, Debootstrap], recovery::{an_upgrade_is_rehearsed_on_qemu}));
    tests.extend(tests!(&[Engine], by_hand::{a_swarm_made_by_hand_is_the_clusters}));
    tests.extend(tests!(&[Engine, DockerCli], advice::{followed_to_the_letter_it_costs_no_swarm}));
    tests.extend(tests!(&[Engine, DockerCli], images::{
        loaded_once_and_run_without_a_registry,
        from_the_hosts_engine_and_only_where_a_machine_answers,
        machines_added_one_by_one_have_them,
    }));
    tests.extend(tests!(&[Engine], probe::{responses_are_counted_by_version}));
    tests.extend(tests!(&[Engine, DockerCli, Browser], dashboard::{a_browser_follows_the_swarm}));
    tests.extend(tests!(&[Qemu], virtual_machines::{
        a_mesh_over_all_machines,
        a_program_creates_one_without_a_cluster,
    }));
    tests.extend(tests!(&[Qemu], virtual_machines::{
        power_that_fails_on_the_way_up,
        obstacles_to_a_start_are_reported,
    }));
    tests.extend(tests!(&[Qemu], copies::{
        clones_are_isolated_on_qemu,
        swarm_templates_survive_kills_and_grow_on_qemu,
    }));
    tests.extend(tests!(&[Qemu], copies::{clusters_start_from_a_swarm_template_on_qemu}));
    tests.extend(tests!(&[Engine, DockerCli], docker_machine::{
        the_walkthroughs_scripts_on_virtualbox,
    }));
    tests.extend(tests!(&[VirtualBox], virtualbox::{
        the_real_vboxmanage_makes_and_removes_a_machine,
    }));
    tests.extend(tests!(&[Qemu], docker_machine::{the_walkthroughs_scripts_on_qemu}));
    tests.extend(tests!(&[Qemu, Pc], iso::{a_disk_of_docker_machines_is_taken_over}));
    tests.extend(tests!(&[Debootstrap], exports::{two_builds_give_the_same_archives}));
    tests.extend(tests!(&[Engine, DockerCli], logs::{they_have_the_work_but_no_secret}));
    tests.extend(tests!(&[Need::RecentDockerCli], flags::{
        a_new_service_is_what_docker_would_make,
        an_update_is_what_docker_would_send,
    }));
    tests.extend(
        tests!(&[Need::Mounts], disks::{nothing_is_half_made_on_a_disk_that_takes_no_more}),
    );
    tests.extend(tests!(&[Need::Mounts], without_virtualbox::{
        a_missing_virtualbox_is_named,
        a_range_that_is_not_allowed,
        without_a_range_an_allowed_one_is_chosen,
    }));
    tests.extend(interrupted::tests());
    let trials = needs::trials(tests);
    libtest_mimic::run(&arguments, trials).exit_code()
}
