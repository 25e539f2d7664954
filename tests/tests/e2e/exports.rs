//! Builds a guest system twice, as two hosts would.

use skep_tests::Lab;

/// The same package versions give the same archive, which is small enough for a release.
pub(crate) fn two_builds_give_the_same_archives() {
    let export = |words: &[&str]| {
        // Each has a store of its own, without the guest systems that other tests share.
        let lab = Lab::without_machines();
        let file = lab.files().join("guest.tar.zst").display().to_string();
        let words = ["os", "export"].into_iter().chain(words.iter().copied()).chain([&*file]);
        let ran = lab.bare(words).within(skep_tests::run::SCRIPT_TIMEOUT).succeeds();
        (ran.stdout, fs_err::metadata(file).unwrap().len())
    };
    for (words, most) in [(&[][..], 100_000_000), (&["--vm"][..], 150_000_000)] {
        let (digest, size) = export(words);
        assert!(size < most, "{words:?}: {size} bytes");
        assert_eq!((digest, size), export(words), "{words:?}");
    }
}
