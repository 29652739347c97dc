//! Finds and reads the files of Redis and Valkey: RDB files and append-only files.

use std::fs::{
    File, {self},
};
use std::io::{
    BufRead, BufReader, Read, Seek, {self},
};
use std::path::{Path, PathBuf};

use quorate_base::limits::KEY_BYTES_MAX;
use quorate_base::text;
use quorate_console::{Failure, show_progress};
use quorate_rdb::{FileReader, ModuleData, ReadError, Reader, Record, read_command};
use quorate_runtime::Clock;
use quorate_wire::resp::words_of;

use super::Report;
use super::dataset::Dataset;
use super::loader::{KeySink, ReadParts};
use super::report::{printable, short_name};
use super::syntax::number;
use crate::snapshot::BACKUP;

/// Size of the buffer for a file, in bytes.
const BUFFER_BYTES: usize = 1 << 20;

/// The largest manifest that is read, in bytes.
const MANIFEST_BYTES_MAX: u64 = 1 << 20;

/// The random text that ends an RDB file which a server has sent to a replica, in bytes.
const TRANSFER_MARK_BYTES: usize = 40;

/// The files that contain a data set.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Files {
    Rdb(PathBuf),
    /// Files with commands, in the order in which they were written. The first one can begin with the content
    /// of an RDB file, or be one.
    AppendOnly(Vec<PathBuf>),
}

fn cannot_read(path: &Path, error: &io::Error) -> Failure {
    Failure::io(format!("cannot read {}: {error}", path.display()))
}

/// Bytes with which compressed files begin, and the program that decompresses them.
const COMPRESSED: [(&[u8], &str); 5] = [
    (&[0x1F, 0x8B], "gunzip"),
    (&[0x28, 0xB5, 0x2F, 0xFD], "unzstd"),
    (&[0xFD, b'7', b'z', b'X', b'Z'], "unxz"),
    (b"BZh", "bunzip2"),
    (b"PK\x03\x04", "unzip"),
];

/// Bytes at offset 16 of a snapshot of etcd.
const ETCD: &[u8] = &[0xED, 0xDA, 0x0C, 0xED];

/// Whether `quorate restore` reads this as a backup of quorate, not as a file of Redis. True also for a pipe
/// and for a path that does not exist, such as `-` for stdin.
pub(super) fn is_backup(path: &Path) -> bool {
    // Files of Redis cannot be read from a pipe, because they are read twice.
    let is_pipe = !path.is_file() && !path.is_dir();
    let mut start = [0; BACKUP.len()];
    is_pipe || File::open(path).is_ok_and(|mut file| file.read_exact(&mut start).is_ok()) && start == BACKUP
}

impl Files {
    /// Determines what kind of file this is. A directory can contain a manifest, or be the data directory of
    /// a server.
    pub(super) fn find(path: &Path) -> Result<Files, Failure> {
        if path.is_dir() {
            return Files::in_directory(path);
        }
        if path.exists() && !path.is_file() {
            let text = "is read twice, so it must be a regular file";
            return Err(Failure::usage_of("import", format!("{} {text}", path.display())));
        }
        let mut start = Vec::new();
        let file = File::open(path).and_then(|file| file.take(64).read_to_end(&mut start));
        file.map_err(|error| cannot_read(path, &error))?;
        if path.extension().is_some_and(|extension| extension == "manifest") {
            return read_manifest(path).map(Files::AppendOnly);
        }
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let in_folder = folder.join(path.file_name().unwrap_or_default());
        if let Some(manifest) = manifests(folder).unwrap_or_default().first()
            && read_manifest(manifest).is_ok_and(|files| files.len() > 1 && files.contains(&in_folder))
        {
            let text = "is only one of several append-only files; import the directory";
            return Err(Failure::usage_of("import", format!("{} {text}", path.display())));
        }
        // People edit append-only files to remove a command, and some editors add the mark.
        let start = text::without_byte_order_mark(&start);
        if FileReader::<&[u8]>::is_header(start) {
            return Ok(Files::Rdb(path.to_owned()));
        }
        let program = COMPRESSED.iter().find(|(bytes, _)| start.starts_with(bytes));
        let problem = match (start, program) {
            ([b'*' | b'#', ..], _) => return Ok(Files::AppendOnly(vec![path.to_owned()])),
            (_, Some((_, program))) => format!("is compressed; run '{program}' first"),
            ([], _) => "is empty".to_owned(),
            ([b'V', b'C', b'S', ..], _) => "was compressed by Valkey; save it without compression".to_owned(),
            _ if start.starts_with(BACKUP) => "is a backup of quorate; use 'quorate restore'".to_owned(),
            _ if start.get(16..20) == Some(ETCD) => "is a file of etcd; use 'quorate restore'".to_owned(),
            _ => "is not a file of Redis, Valkey or quorate".to_owned(),
        };
        Err(Failure::damaged(format!("{} {problem}", path.display())))
    }

    fn in_directory(path: &Path) -> Result<Files, Failure> {
        let mut found = manifests(path)?;
        for entry in fs::read_dir(path).map_err(|error| cannot_read(path, &error))?.flatten() {
            if entry.path().is_dir() {
                found.extend(manifests(&entry.path())?);
            }
        }
        let dump = path.join("dump.rdb");
        match (&found[..], dump.is_file()) {
            ([manifest], false) => read_manifest(manifest).map(Files::AppendOnly),
            ([], true) => Ok(Files::Rdb(dump)),
            ([], false) => {
                let text = "contains no manifest of append-only files (*.manifest) and no dump.rdb";
                Err(Failure::usage_of("import", format!("{} {text}", path.display())))
            }
            _ => {
                let names = found.iter().chain(dump.is_file().then_some(&dump));
                let names: Vec<String> = names.map(|path| path.display().to_string()).collect();
                let names = names.join(", ");
                let text =
                    format!("{} contains several data sets; import one of them: {names}", path.display());
                Err(Failure::usage_of("import", text))
            }
        }
    }
}

/// The manifests in a directory.
fn manifests(folder: &Path) -> Result<Vec<PathBuf>, Failure> {
    let entries = fs::read_dir(folder).map_err(|error| cannot_read(folder, &error))?;
    let paths = entries.flatten().map(|entry| entry.path());
    Ok(paths.filter(|path| path.extension().is_some_and(|extension| extension == "manifest")).collect())
}

/// The files that a manifest lists, in their order.
fn read_manifest(path: &Path) -> Result<Vec<PathBuf>, Failure> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MANIFEST_BYTES_MAX).read_to_end(&mut bytes));
    read.map_err(|error| cannot_read(path, &error))?;
    let invalid =
        |line: usize, text: &str| Failure::damaged(format!("{}, line {line}: {text}", path.display()));
    let text = text::decode(&bytes).map_err(|error| invalid(error.line, "this is not text"))?;
    let (mut base, mut later) = (Vec::new(), Vec::new());
    for (number, line) in (1..).zip(text.lines()) {
        if line.trim().is_empty() || line.starts_with('#') {
            continue;
        }
        let words = words_of(line.as_bytes()).ok_or_else(|| invalid(number, "a quote is not closed"))?;
        let word = |name: &[u8]| {
            let mut pairs = words.as_chunks::<2>().0.iter().filter(|[key, _]| key.eq_ignore_ascii_case(name));
            let pair = pairs.next().filter(|_| pairs.next().is_none());
            pair.map(|[_, value]| String::from_utf8_lossy(value).into_owned())
        };
        let (Some(name), Some(kind)) = (word(b"file"), word(b"type")) else {
            return Err(invalid(number, "a line must have the name and the type of one file"));
        };
        if name.is_empty() || name.contains('/') {
            return Err(invalid(number, "the name of a file is not valid"));
        }
        let file = path.with_file_name(&name);
        match &*kind {
            // Earlier files, which are about to be deleted.
            "h" => continue,
            "b" if base.is_empty() => base.push(file.clone()),
            "i" => later.push(file.clone()),
            _ => return Err(invalid(number, "the type of a file is not valid")),
        }
        if !file.is_file() {
            return Err(invalid(number, &format!("the file {name} is missing")));
        }
    }
    base.append(&mut later);
    if base.is_empty() { Err(invalid(1, "it lists no files")) } else { Ok(base) }
}

/// A file that is being read.
pub(super) struct Input {
    /// The name for messages.
    name: String,
    file: BufReader<File>,
    bytes: u64,
}

impl Input {
    pub(super) fn open(path: &Path) -> Result<Input, Failure> {
        let file = File::open(path).map_err(|error| cannot_read(path, &error))?;
        Input::of_file(path.display().to_string(), &file)
    }

    /// Reads an open file from the start.
    pub(super) fn of_file(name: String, mut file: &File) -> Result<Input, Failure> {
        let mut open = || {
            file.rewind()?;
            let bytes = file.metadata()?.len();
            let mut file = BufReader::with_capacity(BUFFER_BYTES, file.try_clone()?);
            let start = file.fill_buf()?;
            let mark_bytes = start.len() - text::without_byte_order_mark(start).len();
            file.consume(mark_bytes);
            Ok((file, bytes))
        };
        let opened = open().map_err(|error| cannot_read(Path::new(&name), &error));
        opened.map(|(file, bytes)| Input { name, file, bytes })
    }
}

/// The failure after damaged data in the file with this name.
fn damaged(name: &str, error: &ReadError) -> Failure {
    match error {
        ReadError::Input(error) => Failure::io(format!("cannot read {name}: {error}")),
        ReadError::Invalid { .. } => Failure::damaged(format!("{name}: {error}")),
    }
}

/// Passes on all keys and functions of an RDB file. Calls `progress` after
/// each, with the number of bytes that were read.
pub(super) fn copy_records<R: BufRead>(
    name: &str,
    reader: &mut FileReader<R>,
    sink: &mut dyn KeySink,
    mut progress: impl FnMut(&Report, u64),
) -> Result<(), Failure> {
    let failure = |error: ReadError| damaged(name, &error);
    while let Some(record) = reader.next_record().map_err(failure)? {
        match record {
            Record::Key { database, name: Some(name), expires_at } => {
                sink.begin_key(database, name.clone(), expires_at);
                let mut read = Ok(None);
                sink.add_value(&mut |give| read = reader.value(give));
                let skipped = read.map_err(failure)?;
                skipped.iter().for_each(|reason| sink.report().print_if_full(reason, &name));
                sink.end_key(skipped)?;
            }
            Record::Key { name: None, .. } => {
                reader.value(&mut |_| {}).map_err(failure)?;
                sink.report().skip(&format!("the name has more than {KEY_BYTES_MAX} bytes"), 1, None);
            }
            Record::Function(Some(code)) => sink.function(&code)?,
            Record::Function(None) => sink.report().omit("functions: a library is too long"),
            Record::Information(name, text) => sink.information(&name, &text),
            Record::Keys(_) | Record::ModuleData => {}
        }
        if let Some(ModuleData { type_name, search_index }) = reader.take_module_data() {
            sink.report().omit(&match search_index {
                Some(name) => format!("the search indexes of a module, such as {:?}", short_name(&name)),
                None => format!("data of a module ({type_name}), such as search indexes"),
            });
        }
        progress(sink.report(), reader.position());
    }
    Ok(())
}

/// What was found in an RDB file.
#[derive(Default)]
pub(super) struct Summary {
    /// The number of keys.
    pub(super) keys: u64,
    /// The database that a server had selected when it sent the file to a replica.
    pub(super) database: u64,
    /// Whether commands follow, as in an append-only file.
    pub(super) has_commands: bool,
    ignored: Report,
}

impl KeySink for Summary {
    fn begin_key(&mut self, _: u64, _: Vec<u8>, _: Option<u64>) {
        self.keys += 1;
    }

    fn add_value(&mut self, read: ReadParts<'_>) {
        read(&mut |_| {});
    }

    fn end_key(&mut self, _: Option<String>) -> Result<(), Failure> {
        Ok(())
    }

    fn function(&mut self, _: &[u8]) -> Result<(), Failure> {
        Ok(())
    }

    fn information(&mut self, name: &[u8], text: &[u8]) {
        if name == b"repl-stream-db" {
            // -1: none was selected.
            self.database = number(text).unwrap_or(0);
        }
    }

    fn report(&mut self) -> &mut Report {
        &mut self.ignored
    }
}

/// Returns a function that takes the position in a file of this size, and shows the progress after each
/// percent.
fn checking(bytes: u64) -> impl FnMut(u64) {
    let mut next = 0;
    move |position| {
        if position >= next {
            show_progress(&format!("reading: {} %", position * 100 / bytes.max(1)));
            next = position + bytes / 100;
        }
    }
}

/// Whether commands follow after the end of an RDB file, as in an append-only file. Other data is an error if
/// it is longer than `TRANSFER_MARK_BYTES`. `end` is the offset of `rest`, for that error.
fn has_commands<R: BufRead>(name: &str, rest: &mut R, end: u64) -> Result<bool, Failure> {
    let next = rest.fill_buf().map_err(|error| cannot_read(Path::new(name), &error))?;
    let has_commands = matches!(next, [b'*' | b'#', ..]);
    if !has_commands && next.len() > TRANSFER_MARK_BYTES {
        return Err(Failure::damaged(format!("{name}: unknown data follows the checksum (at byte {end})")));
    }
    Ok(has_commands)
}

/// Reads a whole RDB file without copying anything, so that damage is found before the first key is written.
pub(super) fn check(Input { name, file, bytes }: Input) -> Result<Summary, Failure> {
    let mut summary = Summary::default();
    let mut reader = FileReader::open(file).map_err(|error| damaged(&name, &error))?;
    let mut progress = checking(bytes);
    copy_records(&name, &mut reader, &mut summary, |_, position| progress(position))?;
    let end = reader.position();
    summary.has_commands = has_commands(&name, &mut reader.into_inner(), end)?;
    Ok(summary)
}

/// Copies an RDB file that was checked.
pub(super) fn copy(
    Input { name, file, .. }: Input,
    sink: &mut dyn KeySink,
    clock: &Clock,
) -> Result<(), Failure> {
    let mut reader = FileReader::open(file).map_err(|error| damaged(&name, &error))?;
    copy_records(&name, &mut reader, sink, |report, _| report.show_progress(clock))
}

/// Loads files into memory: an RDB file, or all commands of append-only files. `now` is the Unix time in
/// milliseconds.
pub(super) fn load(
    files: &Files,
    now: u64,
    held: Option<quorate_store::ClusterVersion>,
) -> Result<Dataset, Failure> {
    let mut dataset = Dataset::new(now, held);
    let paths = match files {
        Files::Rdb(path) => std::slice::from_ref(path),
        Files::AppendOnly(paths) => paths,
    };
    for (at, path) in paths.iter().enumerate() {
        load_file(path, at + 1 == paths.len(), &mut dataset)?;
    }
    show_progress("");
    Ok(dataset)
}

/// Loads one file into `dataset`: its RDB part, if it has one, and then its commands. Only the last file of a
/// data set (`is_last`) may end with an incomplete command, as after a crash of the server.
fn load_file(path: &Path, is_last: bool, dataset: &mut Dataset) -> Result<(), Failure> {
    let Input { name, mut file, bytes } = Input::open(path)?;
    // It can come from a manifest.
    let name = printable(&name);
    let mut progress = checking(bytes);
    dataset.begin_file();
    let mut offset = 0;
    let start = file.fill_buf().map_err(|error| cannot_read(path, &error))?;
    if FileReader::<&[u8]>::is_header(start) {
        let mut reader = FileReader::open(file).map_err(|error| damaged(&name, &error))?;
        copy_records(&name, &mut reader, dataset, |_, position| progress(position))?;
        offset = reader.position();
        file = reader.into_inner();
        if !has_commands(&name, &mut file, offset)? {
            return Ok(());
        }
    }
    let mut reader = Reader::new(file);
    loop {
        let start = reader.position();
        match read_command(&mut reader) {
            Ok(Some(words)) => dataset.execute(words),
            Ok(None) => break,
            Err(ReadError::Invalid { at, reason }) => {
                let is_cut_off = is_last && reader.is_at_end().unwrap_or(false);
                if !is_cut_off {
                    return Err(damaged(&name, &ReadError::Invalid { at: at + offset, reason }));
                }
                eprintln!(
                    "{name}: the last command is incomplete, and is ignored (at byte {})",
                    start + offset
                );
                dataset.report().is_truncated = true;
                break;
            }
            Err(error) => return Err(damaged(&name, &error)),
        }
        progress(offset + reader.position());
    }
    if dataset.is_in_transaction() {
        eprintln!("{name}: the last transaction is incomplete, and is ignored");
        dataset.report().is_truncated = true;
    }
    Ok(())
}
