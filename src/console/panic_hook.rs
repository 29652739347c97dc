//! A panic in any thread ends the process. A node that continues without one of its threads would harm the
//! cluster more than a node that is down. Only panics in commands are contained.

use std::panic::{
    PanicHookInfo, {self},
};
use std::process;

use super::EXIT_INTERNAL;

/// Makes every panic print one line and, unless it is contained, end the process.
pub fn install() {
    panic::set_hook(Box::new(|panic| {
        quorate_runtime::file_call(|| eprintln!("quorate: {}", describe(panic)));
        if !quorate_base::contain::is_contained() {
            process::exit(i32::from(EXIT_INTERNAL));
        }
    }));
}

fn describe(panic: &PanicHookInfo<'_>) -> String {
    let thread = std::thread::current();
    let location = panic.location().map_or_else(String::new, |location| format!(" at {location}"));
    let reason = panic.payload_as_str().unwrap_or("no reason given");
    let thread = thread.name().unwrap_or("without a name");
    one_line(&format!("internal error in thread {thread:?}{location}: {reason}; please report it"))
}

/// Joins the lines of a message, because the message of a failed assertion has several.
fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[test]
    fn messages_of_several_lines_become_one() {
        assert_eq!(one_line("assertion failed\n  left: 1\n right: 2"), "assertion failed left: 1 right: 2");
    }

    /// Set in the process that panics.
    const CHILD: &str = "PANIC_HOOK_TEST_CHILD";

    #[test]
    fn a_panic_in_any_thread_ends_the_process_with_one_line() {
        if std::env::var_os(CHILD).is_some() {
            install();
            let thread = quorate_runtime::spawn("child", || -> io::Result<()> { panic!("one\ntwo") });
            let _ = thread.expect("a thread starts").join();
            panic!("the process has ended before");
        }
        let name = "panic_hook::tests::a_panic_in_any_thread_ends_the_process_with_one_line";
        let output = process::Command::new(std::env::current_exe().expect("this program has a file"))
            .args(["--exact", name, "--nocapture"])
            .env(CHILD, "1")
            .output()
            .expect("this program can be started");
        assert_eq!(output.status.code(), Some(i32::from(EXIT_INTERNAL)));
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        let expected = "quorate: internal error in thread \"child\" at src/console/panic_hook.rs:";
        assert!(error.starts_with(expected), "{error}");
        assert!(error.ends_with(": one two; please report it\n"), "{error}");
        assert_eq!(error.lines().count(), 1, "{error}");
    }
}
