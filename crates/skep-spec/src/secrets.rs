//! Secrets that can be committed: files that are encrypted with [age](https://age-encryption.org/v1), and commands.

mod access;
mod keyring;
mod recipients;

pub use self::{
    access::SecretAccess,
    keyring::{KEY_VARIABLE, Keyring, MAX_PLAINTEXT},
    recipients::Recipients,
};

#[cfg(test)]
mod tests {
    use std::fs;

    use secrecy::ExposeSecret as _;

    use super::*;
    use crate::user::UserEnvironment;

    #[test]
    fn keys_of_age_have_names_and_read_both_forms_of_a_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("token.age");
        let identity = age::pq::Identity::generate();
        let public = identity.to_public();
        let mut list = Recipients::read(&directory.path().join("missing")).unwrap();
        list.add(&format!("{public} ci")).unwrap();
        assert_eq!(list.to_text(), format!("# ci\n{public}\n"));

        let variables = [(KEY_VARIABLE.into(), identity.to_string().expose_secret().into())].into();
        let keyring =
            Keyring::of_user(UserEnvironment { variables: &variables, home_directory: None });
        let content = b"\0\xff\r\n";
        let armored = Recipients::encrypt(std::slice::from_ref(&list), content).unwrap();
        for ciphertext in [armored, age::encrypt(&public, content).unwrap()] {
            fs::write(&path, &ciphertext).unwrap();
            assert_eq!(keyring.decrypt_file(&path).unwrap(), content);
            fs::write(&path, &ciphertext[..ciphertext.len() - 3]).unwrap();
            assert!(keyring.decrypt_file(&path).unwrap_err().to_string().contains("damaged"));
        }
        list.remove("ci").unwrap();
        assert_eq!(list.to_text(), "");
    }
}
