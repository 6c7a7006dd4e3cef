//! `zooid doctor`: prints the health library's diagnosis and writes a support bundle.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::SystemTime;

use anyhow::Context as _;
use clap::Args;
use flate2::Compression;
use flate2::write::GzEncoder;
use zooid_config::{ConfigSources, examine, properties};
use zooid_health::{
    CheckOutcome, Diagnosis, DiagnosisInputs, Finding, Level, Status, Survey, redact_config,
    redact_metrics,
};
use zooid_ops::doctor::open_subtrees;
use zooid_ops::{check_founder, check_listen_on_all, check_readable_secrets};
use zooid_probe::check_exposure;
use zooid_runtime::security::certificates::TlsContexts;
use zooid_store::AtomicFile;

use crate::shared::ensemble::args::{EnsembleArgs, finish, state_code};
use crate::shared::ensemble::print::{SCREEN_WIDTH, marked_findings, wrap};
use crate::shared::executor::block_on;
use crate::shared::server_config::Properties;
use crate::terminal::output::{print, print_error, print_json};

/// Check a deployment and suggest remedies.
///
/// It checks the quorum, configuration, certificates, exposure, disks, file descriptors, backup, counters and data, and
/// modifies no node. A check whose data is unavailable is reported as skipped.
///
/// Exit codes: 0, healthy; 1, at least one warning; 2, unavailable, unknown or invalid arguments.
#[derive(Args)]
#[command(after_help = "Examples:
  zooid doctor --context prod                    check an ensemble
  zooid doctor -c zoo.cfg                        also validate the configuration file
  zooid doctor -c zoo.cfg --bundle zooid.tar.gz  write an archive for a bug report")]
pub(crate) struct DoctorArgs {
    /// Write the results, metrics and configuration to a .tar.gz file, without secrets or node data.
    #[arg(long, value_name = "FILE")]
    bundle: Option<PathBuf>,
    /// Print one JSON object instead of text.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    ensemble: EnsembleArgs,
}

pub(crate) fn run(args: &DoctorArgs) -> anyhow::Result<ExitCode> {
    finish("doctor", doctor(args))
}

fn doctor(args: &DoctorArgs) -> anyhow::Result<u8> {
    if let Some(path) = args
        .bundle
        .as_ref()
        .filter(|path| path.symlink_metadata().is_ok())
    {
        anyhow::bail!(
            "{} already exists: remove it or choose another name",
            path.display()
        );
    }
    let (mut prober, member) = args.ensemble.prober()?;
    let admin = member.as_ref().and_then(|it| it.administrator());
    let config = args.ensemble.config.as_deref();
    let config_file = config.map(validate);
    let mut further = Vec::from_iter(certificate_files(&args.ensemble));
    if let Some(local) = args.ensemble.local_config() {
        let readable = check_readable_secrets(&local).into_iter();
        further.extend(readable.map(|it| ("exposure", it)));
        let notes = [check_founder(&local), check_listen_on_all(&local)];
        further.extend(notes.into_iter().flatten().map(|it| ("configuration", it)));
    }
    let (survey, plaintext, open) = block_on(async {
        let survey = args.ensemble.survey(&mut prober, member.as_ref()).await;
        let plaintext = check_exposure(&prober, &survey).await;
        let open = open_subtrees::scan(&survey, admin, prober.security()).await;
        (survey, plaintext, open)
    })?;
    let verdict = survey.evaluate();
    let inputs = DiagnosisInputs {
        config_file,
        plaintext,
    };
    let open = Vec::from_iter(open.map(|finding| ("exposure", finding)));
    let diagnosis = survey.diagnose(&verdict, &inputs, &[&further[..], &open].concat());
    match args.json {
        true => print_json(&diagnosis)?,
        false => print(&text(&diagnosis))?,
    }
    if let Some(path) = &args.bundle {
        // A bundle omits the paths of open subtrees.
        let diagnosis = survey.diagnose(&verdict, &inputs, &further);
        let status = Status::of(&survey, &verdict);
        write_bundle(path, &bundle_files(&survey, &status, &diagnosis, config)?)
            .with_context(|| format!("cannot write {}", path.display()))?;
        print_error(&format!(
            "Wrote {}. It contains host names; review it before you share it.",
            path.display()
        ));
    }
    Ok(state_code(diagnosis.state))
}

/// Tests the certificate that the local member would load at its next start.
fn certificate_files(args: &EnsembleArgs) -> Option<(&'static str, Finding)> {
    let why = TlsContexts::check_member_certificate(&args.local_config()?).err()?;
    let advice = "correct the files before you restart any member; `zooid tls check` tests them";
    Some((
        "certificates",
        Finding::new(Level::Blocker, "ssl.quorum", why, advice),
    ))
}

/// Validates a configuration file as the server would. The findings omit the settings' values, which may be secret.
fn validate(file: &Path) -> Vec<Finding> {
    let (sources, _umask) = Properties::default().sources(Some(file.to_owned()));
    let examined = examine(ConfigSources {
        is_afar: true,
        ..sources
    });
    let name = file.display().to_string();
    let advice = format!("correct the setting; zooid check-config {name} shows the details");
    let errors = examined.problems.into_iter();
    let errors = errors.map(|error| {
        (
            Level::Blocker,
            error.setting.map(|(key, _)| key),
            error.text,
        )
    });
    let warnings = examined.warnings.into_iter().filter_map(|warning| {
        let level = match warning.level {
            zooid_config::WarningSeverity::Note => return None,
            zooid_config::WarningSeverity::Warning => Level::Note,
            zooid_config::WarningSeverity::Danger | zooid_config::WarningSeverity::Unenforced => {
                Level::Risk
            }
        };
        Some(match &warning.origin {
            Some(origin) if warning.level == zooid_config::WarningSeverity::Unenforced => (
                level,
                Some(origin.to_string()),
                "unknown security setting, which the server does not enforce".to_owned(),
            ),
            Some(origin) if warning.key.as_deref().is_some_and(|key| !is_known(key)) => (
                level,
                Some(origin.to_string()),
                "unknown setting".to_owned(),
            ),
            _ => (level, warning.key, warning.text),
        })
    });
    (errors.chain(warnings))
        .map(|(level, key, text)| Finding::new(level, key.unwrap_or(name.clone()), text, &advice))
        .collect()
}

/// An unknown key may be the rest of a wrapped password, so it is never shown.
fn is_known(key: &str) -> bool {
    zooid_config::is_key(key.strip_prefix("zookeeper.").unwrap_or(key))
        || key.starts_with("server.")
}

fn text(diagnosis: &Diagnosis) -> String {
    let mut out = format!("{}\n\n", diagnosis.summary);
    for check in &diagnosis.checks {
        let outcome = match check.outcome {
            CheckOutcome::Ok => "ok",
            CheckOutcome::Note => "note",
            CheckOutcome::Warning => "WARNING",
            CheckOutcome::Skipped => "skipped",
        };
        wrap(
            &mut out,
            &format!("{outcome:9}{:15}", check.name),
            &check.detail,
            SCREEN_WIDTH,
        );
        marked_findings(&mut out, 9, &check.findings);
    }
    out
}

fn bundle_files(
    survey: &Survey,
    status: &Status<'_>,
    diagnosis: &Diagnosis,
    config: Option<&Path>,
) -> anyhow::Result<Vec<(String, String)>> {
    let mut files = vec![
        (
            "version.txt".to_owned(),
            format!("zooid {}\n", env!("CARGO_PKG_VERSION")),
        ),
        (
            "doctor.json".to_owned(),
            serde_json::to_string_pretty(diagnosis)?,
        ),
        (
            "status.json".to_owned(),
            serde_json::to_string_pretty(status)?,
        ),
    ];
    for (number, (member, report)) in (1..).zip(survey.serving()) {
        let metrics = format!("# {}\n{}", member.name(), redact_metrics(report));
        files.push((format!("metrics-{number}.txt"), metrics));
    }
    if let Some(path) = config {
        let bytes =
            std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        let entries = properties::parse_text(&properties::latin1(&bytes));
        let mut entries =
            entries.map_err(|_| anyhow::anyhow!("cannot parse {}", path.display()))?;
        entries.retain(|entry| is_known(&entry.key));
        files.push(("zoo.cfg".to_owned(), redact_config(&entries)));
    }
    Ok(files)
}

fn write_bundle(path: &Path, files: &[(String, String)]) -> std::io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(
            SystemTime::UNIX_EPOCH
                .elapsed()
                .map_or(0, |time| time.as_secs()),
        );
        archive.append_data(
            &mut header,
            format!("zooid-bundle/{name}"),
            content.as_bytes(),
        )?;
    }
    AtomicFile::replace(path, &archive.into_inner()?.finish()?, 0o600)
}
