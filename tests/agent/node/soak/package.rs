//! Installs the agent as its package does: with an account of its own, beside other accounts.

use super::machine::Machine;
use std::fs::Permissions;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

const AGENT_USER: u32 = 65_534;
const OTHER_USER: u32 = 65_533;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Account {
    Agent,
    Root,
    Other,
}

pub struct Package {
    directory: PathBuf,
    /// Has the program, and each account's home.
    public: tempfile::TempDir,
    /// Only root can change its account. Without it, every account is the agent's.
    has_accounts: bool,
}

fn set_mode(path: &Path, mode: u32) {
    std::fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

/// Lets every account use a node's credentials or socket.
pub fn share(directory: &Path) {
    set_mode(directory, 0o755);
    directory.read_dir().unwrap().for_each(|entry| set_mode(&entry.unwrap().path(), 0o777));
}

impl Package {
    pub fn install(machine: &mut Machine) -> Self {
        let package = Self {
            directory: machine.agent.directory().to_owned(),
            public: tempfile::tempdir().unwrap(),
            has_accounts: rustix::process::geteuid().is_root(),
        };
        set_mode(package.public.path(), 0o755);
        set_mode(machine.clock.file(), 0o644);
        share(machine.node.directory());
        std::fs::write(package.card_file(), "").unwrap();

        for account in [Account::Agent, Account::Root, Account::Other] {
            std::fs::create_dir(package.home(account)).unwrap();
            chown(package.home(account), package.user(account), None).unwrap();
        }
        for path in
            machine.files().into_iter().chain([package.directory.clone(), package.card_file()])
        {
            chown(path, package.user(Account::Agent), None).unwrap();
        }

        // The build directory may be in root's home.
        let program = package.public.path().join("debal");
        if std::fs::hard_link(&machine.agent.program, &program).is_err() {
            let mut copy = debal_test_support::command("cp", package.public.path());
            assert!(copy.arg(&machine.agent.program).arg(&program).status().unwrap().success());
        }
        machine.agent.program = program;
        package
    }

    fn card_file(&self) -> PathBuf {
        self.directory.with_added_extension("node")
    }

    pub fn effective(&self, account: Account) -> Account {
        if self.has_accounts { account } else { Account::Agent }
    }

    fn user(&self, account: Account) -> Option<u32> {
        match account {
            Account::Agent => self.has_accounts.then_some(AGENT_USER),
            Account::Root => None,
            Account::Other => self.has_accounts.then_some(OTHER_USER),
        }
    }

    pub fn home(&self, account: Account) -> PathBuf {
        self.public.path().join(format!("{account:?}"))
    }

    /// Writes a file that every account can read.
    pub fn write(&self, name: &str, text: &str) -> String {
        let path = self.public.path().join(name);
        std::fs::write(&path, text).unwrap();
        set_mode(&path, 0o644);
        path.display().to_string()
    }

    pub fn as_agent(&self, command: &mut Command) {
        command.env("DEBAL_SYSTEM_DIR", &self.directory);
        self.user(Account::Agent).into_iter().for_each(|user| _ = command.uid(user));
    }

    /// `debal`, in an account's home.
    pub fn command(&self, account: Account) -> Command {
        let mut command =
            debal_test_support::command(self.public.path().join("debal"), &self.home(account));
        command.env("DEBAL_SYSTEM_DIR", &self.directory);
        self.user(account).into_iter().for_each(|user| _ = command.uid(user));
        command
    }

    /// Gives the agent every file in its directory, and returns those that had another owner. So
    /// one such file does not spoil all later steps.
    pub fn reclaim_files(&self, machine: &Machine) -> Vec<PathBuf> {
        let owner = self.directory.metadata().unwrap().uid();
        let is_foreign = |path: &PathBuf| path.metadata().is_ok_and(|file| file.uid() != owner);
        let foreign: Vec<PathBuf> = machine.files().into_iter().filter(is_foreign).collect();
        foreign.iter().for_each(|path| chown(path, Some(owner), None).unwrap());
        foreign
    }
}

impl Drop for Package {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(self.card_file());
    }
}
