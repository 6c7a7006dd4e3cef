//! Prints the verdicts on the certificate chains of `interop/auth/chains`.
//!
//! Each input line has a host name and the paths of a chain, a trust store and optionally a CRL file, separated by
//! tabs. Each output line has the verdicts on a client and on a server with that host name: `ok` or a reason.

use std::error::Error;
use std::io::{Write, stdin, stdout};

use rustls::pki_types::pem::PemObject;
use zooid_tls::{CertificateDer, Context, Settings, StoreFile};

fn main() -> Result<(), Box<dyn Error>> {
    for line in stdin().lines() {
        let line = line?;
        let [host, chain, trust, ref crls @ ..] = line.split('\t').collect::<Vec<_>>()[..] else {
            return Err(format!("too few fields: {line}").into());
        };
        let chain = CertificateDer::pem_file_iter(chain)?.collect::<Result<Vec<_>, _>>()?;
        let context = Context::load(Settings {
            trust: Some(StoreFile::at(trust)),
            crl_files: crls.iter().map(Into::into).collect(),
            common_names: true,
            ..Settings::default()
        });
        let [client, server] = [None, Some(host)].map(|host| {
            let verdict = (context.clone()).and_then(|context| context.verify_chain(&chain, host));
            verdict.map_or_else(|error| error.to_string(), |()| "ok".to_owned())
        });
        writeln!(stdout(), "{client}\t{server}")?;
    }
    Ok(())
}
