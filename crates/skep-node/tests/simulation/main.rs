//! The backup job on two simulated nodes, with a fault at each of its steps. The job, the node's task and the watchdog are
//! real; the engines, restic and time are simulated.

mod alerts;
mod engines;
mod processes;
mod world;

use std::time::Duration;

use skep_node::backup::{catalog::list_backups, retention::select_unused};
use tokio::task::LocalSet;

use crate::world::{Actor, Fault, World};

fn simulate<T>(play: impl AsyncFnOnce(World) -> T) -> T {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let world = World::new();
    let _engines = skep_engine::memory::install(world.to_engines());
    let played =
        async { tokio::time::timeout(Duration::from_secs(30 * 86_400), play(world)).await };
    LocalSet::new().block_on(&runtime.unwrap(), played).expect("it never ends")
}

/// The repository then has as many backups as it keeps.
async fn fill_repository(world: &World) {
    for _ in 0..2 {
        assert_eq!(world.run_job().await, [""; 0]);
    }
}

#[test]
fn no_fault_at_any_step_costs_a_backup_or_leaves_a_task_paused() {
    let steps = simulate(async |world| {
        fill_repository(&world).await;
        world.run_job().await;
        world.lock().step
    });
    assert!(steps > 60, "a run has only {steps} steps");
    let kills = [Actor::Job, Actor::NodeTask, Actor::Watchdog, Actor::Restic].map(Fault::Kill);
    for fault in kills.into_iter().chain([Fault::Refusal, Fault::LostResponse, Fault::Stall]) {
        let mut failures = 0;
        for step in 0..steps {
            simulate(async |world| {
                fill_repository(&world).await;
                world.lock().fault = Some((step, fault));
                failures += usize::from(!world.run_job().await.is_empty());
                world.lock().fault = None;
                assert_eq!(world.run_job().await, [""; 0], "after {fault:?} at step {step}");
                let state = world.lock();
                assert_eq!(state.list_complete().len(), 2, "after {fault:?} at step {step}");
                assert_eq!(select_unused(&state.list_snapshots()), [""; 0]);
                assert_eq!(state.locks, [], "after {fault:?} at step {step}");
            });
        }
        // The job repeats a copy whose watchdog has died.
        assert!(
            failures > 0 || fault == Fault::Kill(Actor::Watchdog),
            "{fault:?} has failed no run"
        );
    }
}

/// Each run checks that a complete backup has the image.
#[test]
fn a_deleted_image_stays_in_the_backups_also_without_the_last_report() {
    simulate(async |world| {
        fill_repository(&world).await;
        world.lock().lacks_image = true;
        fill_repository(&world).await;
        world.lock().configs.clear();
        fill_repository(&world).await;
    });
}

/// Each run checks that a complete backup has the files of `rows`, unless the dump replaces them.
#[test]
fn a_dump_only_replaces_the_files_that_the_user_has_listed() {
    for (replaces, has_paused, error) in [
        (Some(""), true, ""),
        (Some("/rows"), false, ""),
        (None, false, "cannot save rows on worker: only a dump has its data"),
    ] {
        simulate(async |world| {
            world.lock().replaces = replaces;
            let errors = world.run_job().await.concat();
            assert!(errors.contains(error) && errors.is_empty() == error.is_empty(), "{errors}");
            assert_eq!(world.lock().resumed.iter().any(|(_, id)| id == "db"), has_paused);
        });
    }
}

#[test]
fn failing_runs_neither_fill_the_target_nor_displace_a_complete_backup() {
    simulate(async |world| {
        fill_repository(&world).await;
        world.lock().replaces = None;
        for _ in 0..5 {
            assert_ne!(world.run_job().await, [""; 0]);
        }
        let all = list_backups(&world.lock().list_snapshots());
        let states = Vec::from_iter(all.iter().map(|one| one.is_complete));
        assert_eq!(states, [true, true, false, false]);
    });
}

#[test]
fn an_image_without_a_layer_fails_the_run() {
    simulate(async |world| {
        world.lock().lacks_layer = true;
        assert!(world.run_job().await.concat().contains("without all its layers"));
        world.lock().lacks_layer = false;
        assert_eq!(world.run_job().await, [""; 0]);
    });
}

#[test]
fn the_lock_of_another_program_stays_and_postpones_the_expiry() {
    for name in ["laptop", "skep-worker-7-0a1b2c3d"] {
        simulate(async |world| {
            fill_repository(&world).await;
            world.lock().locks.push((name.into(), false));
            assert_eq!(world.run_job().await, [""; 0]);
            assert_eq!(world.lock().list_complete().len(), 3);
            assert_eq!(world.lock().locks.pop(), Some((name.into(), false)));
            assert_eq!(world.run_job().await, [""; 0]);
            assert_eq!(world.lock().list_complete().len(), 2);
        });
    }
}

#[test]
fn a_target_that_keeps_snapshots_fails_the_run() {
    for (is_full, kept) in [(true, "index"), (false, "live")] {
        simulate(async |world| {
            if is_full {
                fill_repository(&world).await;
            }
            world.lock().undeletable = Some(kept);
            let errors = world.run_job().await.concat();
            assert!(
                errors.contains("cannot remove expired backups: the target has kept"),
                "{errors}"
            );
        });
    }
}

#[test]
fn a_replaced_host_neither_writes_nor_prunes() {
    simulate(async |world| {
        fill_repository(&world).await;
        let steps = world.lock().step;
        let configs = world.lock().configs.clone();
        world.replace_swarm().await;
        let mut successor = std::mem::replace(&mut world.lock().configs, configs.clone());
        // At first, only the claim of the restore tells the two apart.
        for _ in 0..2 {
            let before = world.lock().snapshots.clone();
            assert!(world.run_job().await.concat().contains("have replaced this swarm"));
            assert_eq!(world.lock().snapshots, before);
            assert!(world.lock().step < steps / 4);
            world.lock().configs = successor;
            assert_eq!(world.run_job().await, [""; 0]);
            successor = std::mem::replace(&mut world.lock().configs, configs.clone());
        }

        world.lock().add_config("skep-backup-take-over");
        assert_eq!(world.run_job().await, [""; 0]);
        world.lock().configs = successor;
        assert!(world.run_job().await.concat().contains("have replaced this swarm"));
    });
}

#[test]
fn a_run_that_is_replaced_midway_removes_nothing() {
    simulate(async |world| {
        fill_repository(&world).await;
        let before = world.lock().snapshots.clone();
        world.lock().fault = Some((30, Fault::Claim));
        assert!(world.run_job().await.concat().contains("have replaced this swarm"));
        assert!(world.lock().snapshots.starts_with(&before));
    });
}
