//! The endpoint and credentials of a bucket, from the variables that S3 tools share. No error quotes a value.

use object_store::ClientOptions;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use reqwest::Url;

use crate::error::Error;

/// With the value 1, the cloud's metadata service is asked for credentials if no variable has any.
const OPT_IN: &str = "HELIO_INSTANCE_CREDENTIALS";

/// Configures an S3 client from environment variables. Also returns the server's name for messages.
pub fn builder(variables: impl Iterator<Item = (String, String)>) -> Result<(AmazonS3Builder, String), Error> {
    // Only a lack of progress ends a request.
    let options = ClientOptions::new().with_timeout_disabled();
    let mut builder = AmazonS3Builder::new().with_client_options(options);
    let mut may_ask_cloud = false;
    for (name, value) in variables {
        let value = value.trim();
        may_ask_cloud |= name == OPT_IN && value == "1";
        if !name.starts_with("AWS_") || value.is_empty() {
            continue;
        }
        let Ok(key) = name.to_ascii_lowercase().parse() else { continue };
        let is_usable = match key {
            Key::AccessKeyId | Key::Token => value.bytes().all(|byte| byte.is_ascii_graphic()),
            Key::Region | Key::DefaultRegion => {
                value.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
            }
            _ => true,
        };
        if !is_usable {
            return Err(Error::Setting(format!("{name} has a space or another character that it cannot have")));
        }
        builder = builder.with_config(key, value);
    }
    let has = |key: Key| builder.get_config_value(&key).is_some();
    let has_credentials =
        has(Key::AccessKeyId) && has(Key::SecretAccessKey) || has(Key::WebIdentityTokenFile) && has(Key::RoleArn);
    if !has_credentials && !may_ask_cloud {
        return Err(Error::Setting(format!(
            "the bucket needs credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or {OPT_IN}=1 for the \
             role of a cloud machine or container. Profiles in ~/.aws are not read"
        )));
    }
    // The store checks each upload against the SHA-256 in its signature.
    with_endpoint(builder.with_unsigned_payload(false).with_skip_signature(false))
}

/// Whether the library reads this setting as true.
pub fn is_on(builder: &AmazonS3Builder, key: Key) -> bool {
    let value = builder.get_config_value(&key).unwrap_or_default().to_ascii_lowercase();
    ["1", "true", "on", "yes", "y"].contains(&value.as_str())
}

fn with_endpoint(builder: AmazonS3Builder) -> Result<(AmazonS3Builder, String), Error> {
    let given = builder.get_config_value(&Key::S3Endpoint).or_else(|| builder.get_config_value(&Key::Endpoint));
    let Some(given) = given else {
        return Ok((builder, "Amazon S3 (AWS_ENDPOINT_URL names another store)".to_owned()));
    };
    let is_plain = |url: &Url| matches!(url.scheme(), "http" | "https") && !given.contains(['@', '?', '#', '"', '{']);
    let Some(url) = Url::parse(&given).ok().filter(is_plain) else {
        let text = "AWS_ENDPOINT_URL must be like https://HOST:PORT or http://HOST:PORT, without credentials";
        return Err(Error::Setting(text.to_owned()));
    };
    let endpoint = url.as_str().trim_end_matches('/');
    let mut builder = builder.with_config(Key::S3Endpoint, endpoint);
    if url.scheme() == "http" {
        // A container may have no certificates, and needs none then.
        let needs_tls = builder.get_config_value(&Key::RoleArn).is_some();
        let no_certificates = Key::Client(object_store::ClientConfigKey::NoSystemCertificates);
        builder = builder.with_allow_http(true).with_config(no_certificates, (!needs_tls).to_string());
    }
    Ok((builder, endpoint.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::builder;

    /// It builds no client, so nothing is asked.
    fn error_of(variables: &str) -> Option<String> {
        let pairs = variables.split(';').filter_map(|pair| pair.split_once('='));
        builder(pairs.map(|(name, value)| (name.to_owned(), value.to_owned()))).err().map(|error| error.to_string())
    }

    #[test]
    fn metadata_of_a_cloud_needs_consent() {
        for variables in [
            "",
            "AWS_ACCESS_KEY_ID=;AWS_SECRET_ACCESS_KEY=",
            "AWS_ROLE_ARN=role",
            "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=/role",
            "HELIO_INSTANCE_CREDENTIALS=0",
        ] {
            assert!(error_of(variables).is_some_and(|text| text.contains("needs credentials")), "{variables}");
        }
        assert_eq!(error_of("HELIO_INSTANCE_CREDENTIALS=1"), None);
    }

    #[test]
    fn wrong_value_is_refused_without_being_quoted() {
        let keys = "AWS_ACCESS_KEY_ID=id\r\n;AWS_SECRET_ACCESS_KEY=hidden";
        assert_eq!(error_of(keys), None);
        for wrong in
            ["AWS_ENDPOINT_URL=hidden:9000", "AWS_ENDPOINT_URL=http://a:hidden@b", "AWS_SESSION_TOKEN=hidden\nx"]
        {
            assert!(error_of(&format!("{keys};{wrong}")).is_some_and(|text| !text.contains("hidden")), "{wrong}");
        }
    }
}
