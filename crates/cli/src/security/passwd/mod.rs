//! `zooid user` and `zooid passwd`: manage SASL users and their password hashes on all members, or in one file.

mod rotation;

use std::fs;
use std::io::{self, BufRead, ErrorKind, IsTerminal};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use clap::{Args, Subcommand};
use zooid_proto::Secret;
use zooid_sasl::principal::Principal;
use zooid_sasl::{Service, Users, hash_with_salt, users};

use crate::shared::admin_args::AdminArgs;
use crate::shared::reload_args::{Mode, ReloadOptions, Verdict};
use crate::terminal::output;
use crate::terminal::text::{ColumnAlignment, counted, table};
use rotation::{Rotation, RotationArgs};
use zooid_ops::access::password_rotation;
use zooid_ops::reload::{Edits, UserEdit};
use zooid_options::password;
use zooid_store::AtomicFile;

/// Set a SASL user's password.
///
/// With only NAME, an administrator changes the user on all members at once, which also enables SASL. With FILE, only that
/// file changes. Prompts for the password on a terminal, and otherwise reads it from standard input.
#[derive(Args)]
#[command(allow_missing_positional = true, mut_arg("password_file", |arg| arg.long("sasl-password-file")))]
pub(crate) struct PasswdArgs {
    /// Password file to edit instead of the ensemble's users. It is created if necessary.
    #[arg(conflicts_with_all = ["config", "data_dir", "server", "context", "force", "partial", "local", "json"])]
    file: Option<PathBuf>,
    /// User name.
    name: String,
    /// Remove the user.
    #[arg(long, conflicts_with_all = ["keep_old", "discard_old"])]
    delete: bool,
    /// Store only the SCRAM-SHA-256 hash. Apache ZooKeeper clients and kazoo need the DIGEST-MD5 hash, which this omits.
    #[arg(long, conflicts_with = "delete")]
    scram_only: bool,
    /// Read the password from the first line of this file.
    #[arg(long = "password-file", value_name = "FILE", conflicts_with = "delete")]
    new_password_file: Option<PathBuf>,
    #[command(flatten)]
    rotation: RotationArgs,
    #[command(flatten)]
    options: ReloadOptions,
}

/// Add, list and remove SASL users, and change their passwords.
///
/// Users are replicated with the data. Only an administrator can manage them.
#[derive(Args)]
#[command(after_help = "Example:\n  zooid user add billing --config zoo.cfg")]
pub(crate) struct UserArgs {
    #[command(subcommand)]
    command: UserCommand,
}

#[derive(Subcommand)]
enum UserCommand {
    /// Add a user. Prompts for the password on a terminal, and otherwise reads it from standard input.
    #[command(after_help = "Example:\n  zooid user add billing -c zoo.cfg")]
    #[command(visible_alias = "create")]
    Add(PasswordArgs),
    /// List the users, where each is stored, and which still have an old password.
    #[command(
        visible_alias = "ls",
        after_help = "Example:\n  zooid user list --context prod"
    )]
    List {
        /// Print one JSON array instead of text.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Remove a user, and disconnect its clients.
    #[command(
        visible_alias = "rm",
        after_help = "Example:\n  zooid user remove billing -c zoo.cfg"
    )]
    Remove {
        /// User name.
        name: String,
        #[command(flatten)]
        options: ReloadOptions,
    },
    /// Change a user's password. Its connected clients keep their sessions.
    #[command(after_help = "Examples:
  zooid user passwd billing -c zoo.cfg
  zooid user passwd billing --keep-old -c zoo.cfg
  zooid user passwd billing --discard-old -c zoo.cfg")]
    Passwd {
        #[command(flatten)]
        user: PasswordArgs,
        #[command(flatten)]
        rotation: RotationArgs,
    },
}

#[derive(Args)]
#[command(mut_arg("password_file", |arg| arg.long("sasl-password-file")))]
struct PasswordArgs {
    /// User name.
    name: String,
    /// Store only the SCRAM-SHA-256 hash. Apache ZooKeeper clients and kazoo need the DIGEST-MD5 hash, which this omits.
    #[arg(long)]
    scram_only: bool,
    /// Read the password from the first line of this file.
    #[arg(long = "password-file", value_name = "FILE")]
    new_password_file: Option<PathBuf>,
    #[command(flatten)]
    options: ReloadOptions,
}

pub(crate) fn run_user(args: UserArgs) -> anyhow::Result<()> {
    let mut rotation = RotationArgs::default();
    let (user, must_exist, delete) = match args.command {
        UserCommand::List { json, admin } => return list(&admin, json),
        UserCommand::Add(user) => (user, false, false),
        UserCommand::Passwd {
            user,
            rotation: step,
        } => {
            rotation = step;
            (user, true, false)
        }
        UserCommand::Remove { name, options } => (
            PasswordArgs {
                name,
                scram_only: false,
                new_password_file: None,
                options,
            },
            true,
            true,
        ),
    };
    let PasswordArgs {
        name,
        scram_only,
        new_password_file,
        options,
    } = user;
    edit(
        &PasswdArgs {
            file: None,
            name,
            delete,
            scram_only,
            new_password_file,
            rotation,
            options,
        },
        (!delete).then_some(must_exist),
    )
}

fn list(admin: &AdminArgs, json: bool) -> anyhow::Result<()> {
    let ((users, failures), old) = admin.run(async |admin| {
        let users = zooid_ops::reload::users(admin).await?;
        Ok((users, password_rotation::list(admin).await?))
    })?;
    failures.iter().for_each(|it| output::print_error(it));
    if json {
        let objects = users.iter().map(|(name, source)| {
            serde_json::json!({
                "name": name,
                "source": source,
                "has_old_password": old.contains_key(name),
                "old_password_clients": old.get(name).unwrap_or(&Vec::new()),
            })
        });
        let text = serde_json::to_string_pretty(&Vec::from_iter(objects))?;
        return Ok(output::print(&(text + "\n"))?);
    }
    let rows = users.into_iter().map(|(name, source)| {
        let usage = match old.get(&name).map(Vec::len) {
            None => String::new(),
            Some(0) => "used by no connected client".to_owned(),
            Some(clients) => format!("used by {}", counted(clients, "connected client")),
        };
        [name, source, usage]
    });
    let usage = if old.is_empty() { "" } else { "old password" };
    let head = ["name", "source", usage].map(ColumnAlignment::Text);
    let lines = table(head, &Vec::from_iter(rows), usize::MAX);
    Ok(output::print(&(lines.join("\n") + "\n"))?)
}

pub(crate) fn run(args: &PasswdArgs) -> anyhow::Result<()> {
    let name = &args.name;
    ensure!(
        args.file.is_some() || !(name.starts_with(['/', '.']) || Path::new(name).is_file()),
        "{name} looks like a file: add the user name after it, or use `zooid user`"
    );
    if let Some(file) = args
        .file
        .as_deref()
        .filter(|it| !it.exists() && is_probable_mistake(it, args))
    {
        let file = file.display();
        bail!(
            "there is no password file {file}. To manage the ensemble's users, run `zooid user add NAME`, which asks \
             for the password. To create that file, write ./{file}"
        );
    }
    edit(args, None)
}

/// Recognises `passwd add bob`, and asks a person who may have typed `passwd bob PASSWORD`.
fn is_probable_mistake(file: &Path, args: &PasswdArgs) -> bool {
    let name = file.to_string_lossy();
    let question = format!("There is no password file {name}. Create it?");
    ["add", "create", "set", "list", "remove", "rm", "delete"].contains(&&*name)
        || !name.contains(['/', '.'])
            && args.new_password_file.is_none()
            && crate::terminal::prompt::ask(&question) == Some(false)
}

/// `must_exist` is `None` if the user may be new or known.
fn edit(args: &PasswdArgs, must_exist: Option<bool>) -> anyhow::Result<()> {
    let name = &args.name;
    let usable = !name.is_empty() && name.trim() == name && !name.starts_with('#');
    ensure!(
        usable && !name.contains(|letter: char| letter == ':' || letter.is_control()),
        "invalid user name: it must have no colon, control character, surrounding space or leading #"
    );
    // The server parses user names as principals, so a name that fails here could never authenticate.
    Principal::parse(name)?;
    let services = if args.scram_only {
        &[][..]
    } else {
        &[Service::CLIENTS]
    };
    let mut random = users::Seed::default();
    getrandom::fill(&mut random)?;
    match &args.file {
        Some(file) => edit_file(args, file, services, random),
        None if args.rotation.is_set() => {
            rotation(args, services, random)?.apply_to_ensemble(&args.options)
        }
        None => edit_ensemble(args, must_exist, services, random),
    }
}

fn rotation<'a>(
    args: &'a PasswdArgs,
    services: &'a [Service],
    random: users::Seed,
) -> anyhow::Result<Rotation<'a>> {
    Ok(Rotation {
        name: &args.name,
        password: new_password(args)?,
        services,
        random,
    })
}

fn edit_ensemble(
    args: &PasswdArgs,
    must_exist: Option<bool>,
    services: &[Service],
    random: users::Seed,
) -> anyhow::Result<()> {
    let name = &args.name;
    let mut edits = Edits::default();
    let password = new_password(args)?;
    let mut user = UserEdit::new(name, password.as_ref(), services, random);
    if let Some(password) = password.as_ref().filter(|_| args.scram_only) {
        let salt = args
            .options
            .admin
            .run(async |admin| password_rotation::current_salt(admin, name).await)?;
        user.with_current_salt = salt.map(|salt| hash_with_salt(name, password, services, &salt));
    }
    edits.user = Some(user);
    edits.is_exclusive = true;
    args.options.run(edits, Mode::Apply, |reload| {
        let exists = reload.plans.iter().any(|(_, plan)| plan.has_user);
        ensure!(
            exists || must_exist != Some(true),
            "there is no user {name}"
        );
        let mut plans = reload.plans.iter().map(|(_, plan)| plan);
        let is_add = must_exist == Some(false);
        ensure!(
            !is_add
                || plans
                    .clone()
                    .all(|plan| plan.has_password || !plan.has_user),
            "the user {name} exists with another password: change it with `zooid user passwd`"
        );
        // Without a quorum, these members may not have the latest password.
        let is_current = plans.clone().any(|plan| plan.policy.is_serving);
        if is_current && plans.all(|plan| plan.has_password && (is_add || plan.keeps_users)) {
            return Ok(Verdict::NothingToDo(format!(
                "the user {name} has this password"
            )));
        }
        Ok(Verdict::Apply(format!(
            "{} the user {name}",
            outcome(args, exists)
        )))
    })
}

fn edit_file(
    args: &PasswdArgs,
    file: &Path,
    services: &[Service],
    random: users::Seed,
) -> anyhow::Result<()> {
    let (name, shown) = (&args.name, file.display());
    let text = match fs::read(file) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound && !args.delete => Vec::new(),
        Err(error) => return Err(error).with_context(|| shown.to_string()),
    };
    // Refuse to overwrite a file that is not a password file.
    let known = Users::read(&text, [0; 32]).with_context(|| shown.to_string())?;
    let exists = known.names().any(|known| known == name);
    ensure!(
        exists || !args.rotation.is_set(),
        "{shown}: there is no user {name}"
    );
    if args.delete && !exists {
        return Ok(output::print(&format!(
            "Nothing to do: {shown} has no user {name}.\n"
        ))?);
    }
    let text = match args.rotation.is_set() {
        true => rotation(args, services, random)?.apply_to_file(&text)?,
        false => users::edit(&text, name, new_password(args)?.as_ref(), services, &random),
    };
    AtomicFile::replace(file, text.as_bytes(), 0o600)
        .with_context(|| format!("cannot write {shown}"))?;
    let done = outcome(args, exists).to_lowercase();
    output::print(&format!("{done} {name} in {shown}\n"))?;
    Ok(())
}

fn outcome(args: &PasswdArgs, exists: bool) -> &'static str {
    match (args.delete, exists) {
        (true, true) => "Removed",
        (true, false) => "Nothing to do: did not find",
        (false, true) => "Changed",
        (false, false) => "Added",
    }
}

fn new_password(args: &PasswdArgs) -> anyhow::Result<Option<Secret>> {
    if args.delete || args.rotation.discard_old {
        return Ok(None);
    }
    let name = &args.name;
    let password = if let Some(file) = &args.new_password_file {
        password::from_file(file)?
    } else if io::stdin().is_terminal() {
        let ask = |prompt: &str| {
            password::prompt_password(prompt)?.context("no terminal for the password prompt")
        };
        let first = ask(&format!("Password of {name}: "))?;
        if ask("Again: ")? != first {
            bail!("the passwords do not match: nothing was changed");
        }
        first
    } else {
        let mut line = String::new();
        zooid_options::text::stdin()
            .and_then(|mut input| input.read_line(&mut line))
            .context("cannot read the password from standard input")?;
        Secret::new(line.trim_end_matches(['\r', '\n']))
    };
    ensure!(
        !password.reveal().is_empty(),
        "the password is empty: nothing was changed"
    );
    Ok(Some(password))
}
