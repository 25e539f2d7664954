//! The guest system of a fake VirtualBox's machines, as an image in the host's engine.

use skep_os::container::{image_changes, image_reference};

use crate::{Lab, host, lab};

/// The image of skep's guest system, built and loaded into the host's engine if necessary.
/// Concurrent tests wait for the first one, as the driver `container` does.
///
/// # Panics
/// If the image cannot be built or loaded.
pub fn guest_image(of: &Lab) -> String {
    let digest = of.bare(["os", "build"]).succeeds().text().to_owned();
    let image = image_reference(&digest);
    let systems = lab::guest_systems();
    let lock = systems.join(format!("{digest}.import.lock"));
    let lock = fs_err::OpenOptions::new().create(true).append(true).open(lock);
    let lock = lock.expect("a lock can be made").into_parts().0;
    lock.lock().expect("the lock is available");
    if host::has("image", &image) {
        return image;
    }
    let changes = image_changes(&digest);
    let rootfs = systems.join(&digest).join("rootfs.tar").display().to_string();
    let mut words = vec!["import"];
    words.extend(changes.lines().flat_map(|change| ["--change", change]));
    words.extend([&*rootfs, &*image]);
    host::docker(words).succeeds();
    image
}

/// The part of an ISO that skep checks without booting it: the header of a volume with 17 blocks.
pub fn minimal_iso() -> Vec<u8> {
    let mut image = vec![0; 17 * 2048];
    image[0x8000..0x8006].copy_from_slice(b"\x01CD001");
    image[0x8050] = 17;
    image[0x8081] = 8;
    image
}

/// Writes [`minimal_iso`] to a file, and returns its path.
pub fn write_iso(lab: &Lab) -> String {
    lab.file("boot2docker.iso", minimal_iso()).display().to_string()
}
