//! Shell scripts that start unpacked programs. Each ends in `exec`, because tests signal the process that they started.

use std::fs;
use std::path::{Path, PathBuf};

use crate::Result;
use crate::sys::{set_mode, symlink};

/// Where Debian's packages put programs. The wrappers of PostgreSQL and Chromium in `usr/bin` work only when installed.
const DIRECTORIES: [&str; 6] =
    ["usr/lib/postgresql/15/bin", "usr/lib/chromium", "usr/bin", "usr/sbin", "bin", "sbin"];
/// Test processes are short-lived: compile little, use no collector threads, and write no statistics to `/tmp`.
const JAVA_FLAGS: &str = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -Xshare:auto";

/// The script for a program that is unpacked below `root`.
pub(super) fn debian(root: &Path, name: &str) -> Result<String> {
    let java = children(&root.join("usr/lib/jvm")).map(|home| home.join("bin"));
    let mut programs =
        DIRECTORIES.iter().map(|directory| root.join(directory)).chain(java).map(|bin| bin.join(name));
    let program = programs.find(|program| program.is_file()).ok_or("its package does not contain it")?;
    let program = quote(&program);
    let usr = quote(&root.join("usr"));
    let command = match name {
        // Last, because `--defaults-file` and `--no-defaults` must come first.
        "mariadbd" | "mariadb-install-db" => format!("exec {program} \"$@\" --basedir={usr}"),
        "pip3" => format!("export PYTHONPATH={usr}/lib/python3/dist-packages\nexec python3 {program} \"$@\""),
        _ => format!("exec {program} \"$@\""),
    };
    let libraries = ["usr/lib", "lib"].into_iter().flat_map(|directory| children(&root.join(directory)));
    let libraries = libraries
        .filter(|path| path.file_name().is_some_and(|name| name.to_string_lossy().contains("-linux-")));
    // Chromium needs libpulse, which finds its private library by an absolute path.
    let private = |path: &Path| (name == "chromium").then(|| path.join("pulseaudio"));
    let libraries = join(libraries.flat_map(|path| [private(&path), Some(path)]).flatten());
    if libraries.is_empty() {
        return Ok(command);
    }
    Ok(format!("export LD_LIBRARY_PATH={libraries}${{LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}}\n{command}"))
}

/// The script that runs `java` with these jars, followed by the caller's `CLASSPATH`. A jar that was not unpacked below
/// `root` is installed on the machine.
pub(super) fn java(root: &Path, bin: &Path, jars: &[&str]) -> Result<String> {
    let locate = |jar: &&str| {
        let candidates = [root, Path::new("/")].map(|root| root.join(format!("usr/share/java/{jar}.jar")));
        candidates
            .into_iter()
            .find(|file| file.is_file())
            .ok_or_else(|| format!("no package contains {jar}.jar"))
    };
    let jars = join(jars.iter().map(locate).collect::<std::result::Result<Vec<_>, _>>()?.into_iter());
    let bin = quote(bin);
    Ok(format!(
        "export PATH={bin}:\"$PATH\"\nexec java {JAVA_FLAGS} -cp {jars}\"${{CLASSPATH:+:$CLASSPATH}}\" \"$@\""
    ))
}

/// Writes a script, unless it is unchanged: the harness keys its data-directory templates on the modification time.
pub(super) fn write(file: &Path, script: &str) -> Result<()> {
    let text = format!("#!/bin/sh\n{script}\n");
    if !file.is_symlink() && fs::read_to_string(file).is_ok_and(|found| found == text) {
        return Ok(());
    }
    replace(file, |new| {
        fs::write(new, text)?;
        set_mode(new, 0o755)
    })
}

/// Links to a program that finds its own libraries.
pub(super) fn link(file: &Path, program: &Path) -> Result<()> {
    if !program.is_file() {
        return Err(format!("{} does not exist", program.display()).into());
    }
    if fs::read_link(file).is_ok_and(|found| found == program) {
        return Ok(());
    }
    replace(file, |new| symlink(program, new))
}

/// Atomic, because tests of another run may be using the file.
fn replace(file: &Path, create: impl FnOnce(&Path) -> std::io::Result<()>) -> Result<()> {
    let staging = tempfile::tempdir_in(file.parent().ok_or("no parent directory")?)?;
    let new = staging.path().join("new");
    create(&new)?;
    Ok(fs::rename(new, file)?)
}

fn children(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn join(paths: impl Iterator<Item = PathBuf>) -> String {
    paths.map(|path| quote(&path)).collect::<Vec<_>>().join(":")
}

fn quote(path: &Path) -> String {
    shell_words::quote(&path.to_string_lossy()).into_owned()
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn launcher_execs_with_arguments_and_library_path() {
        let root = tempfile::Builder::new().prefix("it's a root").tempdir().unwrap();
        let root = root.path();
        let libraries = root.join("usr/lib/x86_64-linux-gnu");
        fs::create_dir_all(&libraries).unwrap();
        fs::create_dir_all(root.join("usr/sbin")).unwrap();
        link(&root.join("usr/sbin/sh"), Path::new("/bin/sh")).unwrap();
        let file = root.join("launcher");
        write(&file, &debian(root, "sh").unwrap()).unwrap();
        let mut command = Command::new("sh");
        command.arg(&file).args(["-c", "echo $$ $LD_LIBRARY_PATH"]).env_remove("LD_LIBRARY_PATH");
        let child = command.stdout(Stdio::piped()).spawn().unwrap();
        let expected = format!("{} {}\n", child.id(), libraries.display());
        assert_eq!(String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap(), expected);
        assert!(debian(root, "absent").is_err());
    }
}
