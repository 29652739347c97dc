//! CLIENT PAUSE, CLIENT REPLY, CLIENT SETINFO and MONITOR.

use quorate_base::time::Span;
use quorate_wire::resp::number::parse_i64;

use super::connection::is_valid_name;
use crate::context::{Call, Pause, ReplyMode};
use crate::spec::{Command, Keys, Run, commands};

pub(crate) const COMMANDS: &[Command] = commands! {
    "monitor" 1 [ADMIN NOSCRIPT LOADING STALE AFTER_WRITES] [] Keys::None,
        "server" "1.0.0" "O(1)"
        "Shows the commands of all clients, until RESET."
        => Run::Subscription(monitor);
};

/// `MONITOR`
pub(crate) fn monitor(call: &mut Call<'_, '_>) {
    call.node.modes.monitors.borrow_mut().insert(call.client.id);
    call.client.is_monitor = true;
    call.reply.ok();
}

/// `CLIENT REPLY ON | OFF | SKIP`. Only ON has a reply.
pub(crate) fn reply(call: &mut Call<'_, '_>) {
    if call.is_option(2, "on") {
        call.client.reply_mode = ReplyMode::On;
        call.reply.ok();
    } else if call.is_option(2, "off") {
        call.client.reply_mode = ReplyMode::Off;
    } else if !call.is_option(2, "skip") {
        call.reply.error("ERR syntax error");
    } else if call.client.reply_mode == ReplyMode::On {
        call.client.reply_mode = ReplyMode::SkipNext;
    }
}

/// `CLIENT SETINFO LIB-NAME | LIB-VER text`
pub(crate) fn set_info(call: &mut Call<'_, '_>) {
    let text = call.words[3];
    let (field, name) = if call.is_option(2, "lib-name") {
        (&mut call.client.library.0, "lib-name")
    } else if call.is_option(2, "lib-ver") {
        (&mut call.client.library.1, "lib-ver")
    } else {
        return call.reply.error_of(&[b"ERR Unrecognized option '", call.words[2], b"'"]);
    };
    if !is_valid_name(text) {
        let error = format!("ERR {name} cannot contain spaces, newlines or special characters.");
        return call.reply.error(&error);
    }
    *field = String::from_utf8_lossy(text).into();
    call.reply.ok();
}

/// `CLIENT PAUSE milliseconds [WRITE | ALL]`. It never makes an earlier pause shorter or weaker.
pub(crate) fn pause(call: &mut Call<'_, '_>) {
    let is_for_writes = match call.word(3) {
        _ if call.words.len() > 4 => return call.reply.error("ERR syntax error"),
        None => false,
        Some(_) if call.is_option(3, "all") => false,
        Some(_) if call.is_option(3, "write") => true,
        Some(_) => return call.reply.error("ERR CLIENT PAUSE mode must be WRITE or ALL"),
    };
    let Some(milliseconds) = parse_i64(call.words[2]) else {
        return call.reply.error("ERR timeout is not an integer or out of range");
    };
    let Ok(milliseconds) = u64::try_from(milliseconds) else {
        return call.reply.error("ERR timeout is negative");
    };
    let mut pause = Pause { until: call.node.now + Span::milliseconds(1).times(milliseconds), is_for_writes };
    if let Some(earlier) = call.node.modes.pause.get().filter(|earlier| earlier.until > call.node.now) {
        pause.until = pause.until.max(earlier.until);
        pause.is_for_writes &= earlier.is_for_writes;
    }
    call.node.modes.pause.set(Some(pause));
    call.reply.ok();
}

/// `CLIENT UNPAUSE`
pub(crate) fn unpause(call: &mut Call<'_, '_>) {
    call.node.modes.pause.set(None);
    call.reply.ok();
}
