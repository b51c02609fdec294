//! Sends a health check and a record to the daemon at WEIR_SOCKET. With the feature `tls`, the variables TLS_CA,
//! TLS_CERT and TLS_KEY may name the files for a rustls configuration.

use std::time::Duration;

use weir::{default_path, Client, Producer, ProducerOptions, SharedProducer};

#[cfg(feature = "tls")]
fn config() -> Option<std::sync::Arc<weir::rustls::ClientConfig>> {
    use weir::rustls::pki_types::{pem::PemObject, CertificateDer, PrivateKeyDer};

    let certificate = |variable| Some(CertificateDer::from_pem_file(std::env::var_os(variable)?).unwrap());
    let mut roots = weir::rustls::RootCertStore::empty();
    roots.add(certificate("TLS_CA")?).unwrap();
    let key = PrivateKeyDer::from_pem_file(std::env::var_os("TLS_KEY")?).unwrap();
    #[allow(deprecated)] // it is the provider that this crate builds
    let provider = weir::rustls::crypto::ring::default_provider();
    let builder = weir::rustls::ClientConfig::builder_with_provider(provider.into());
    let builder = builder.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
    Some(builder.with_client_auth_cert(vec![certificate("TLS_CERT")?], key).unwrap().into())
}

fn main() -> Result<(), weir::Error> {
    let mut client = Client::new(default_path());
    let mut producer = Producer::without_callback(ProducerOptions::new(default_path()));
    #[cfg_attr(not(feature = "tls"), allow(unused_mut))]
    let mut shared = SharedProducer::new(ProducerOptions::new(default_path()));
    #[cfg(feature = "tls")]
    if let Some(config) = config() {
        client = client.with_tls(config.clone());
        producer = producer.with_tls(config.clone());
        shared = shared.with_tls(config);
    }
    client.health()?;
    shared.push(b"from a handler", Duration::from_secs(60))?;
    producer.resume("health", 0)?;
    producer.send(b"from a producer", ())?;
    producer.close()
}
