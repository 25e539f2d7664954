//! The short names of volumes: `uploads` for `shop_uploads`.

use std::collections::BTreeSet;

use skep_access::ClusterError;
use skep_service::routes::is_entrance_volume;

/// Returns `[NODE:]NAME` with the full name of the only `known` volume that has this short name. A full or unknown name stays.
///
/// # Errors
/// [`ClusterError::Guarded`] if several stacks have such a volume.
pub(crate) fn expand_volume_name(
    text: &str,
    known: &BTreeSet<String>,
) -> Result<String, ClusterError> {
    let (node, name) = text.split_at(text.find(':').map_or(0, |colon| colon + 1));
    let suffix = format!("_{name}");
    // The proxy's volume is called `data`, as are many of the user's.
    let is_meant = |full: &&str| full.ends_with(&suffix) && !is_entrance_volume(full);
    match Vec::from_iter(known.iter().map(String::as_str).filter(is_meant))[..] {
        _ if known.contains(name) => Ok(text.into()),
        [] => Ok(text.into()),
        [full] => Ok(format!("{node}{full}")),
        ref several => Err(ClusterError::refusal(
            format!("several stacks have a volume {name}: {}", several.join(", ")),
            "use its full name",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_name_stands_for_the_only_volume_that_has_it() {
        let known = ["shop_data", "skep-proxy_data", "shop_db", "blog_db", "files", "shop_files"];
        let expand = |text| expand_volume_name(text, &known.map(String::from).into()).ok();
        assert_eq!(expand("data").unwrap(), "shop_data");
        assert_eq!(expand("web1:data").unwrap(), "web1:shop_data");
        assert_eq!(expand("files").unwrap(), "files");
        assert_eq!(expand("other").unwrap(), "other");
        assert_eq!(expand("db"), None);
    }
}
