//! Random commands that Redis and a cluster execute.

use quorate_base::prng::Prng;

/// The databases of these commands.
pub(crate) const DATABASES: [&str; 3] = ["0", "3", "15"];

/// Texts of all sizes, numbers around the limits of the forms in which Redis stores them, and binary data.
fn value(prng: &mut Prng) -> Vec<u8> {
    let limits = [0, 12, 13, 127, 128, 4095, 4096, 32_767, 32_768, 8_388_607, 8_388_608, i64::MAX];
    match prng.below(8) {
        0 => (limits[prng.place(limits.len())]).to_string().into_bytes(),
        1 => (-1 - limits[prng.place(limits.len())]).to_string().into_bytes(),
        2 => vec![b'x'; prng.place(200)],
        3 if prng.chance(50) => vec![b'y'; prng.place(70_000)],
        4 => (0..prng.place(40)).map(|_| prng.below(256).to_le_bytes()[0]).collect(),
        5 => Vec::new(),
        _ => prng.below(300).to_string().into_bytes(),
    }
}

/// One of `commands` with random arguments. In them, V is a value, N a small number, S a score, D a database,
/// and ? the number of one of `keys` keys.
pub(crate) fn random_command(commands: &[&str], keys: u64, prng: &mut Prng) -> Vec<Vec<u8>> {
    let command = prng.pick(commands);
    let word = |word| match word {
        "V" => value(prng),
        "N" => prng.below(40).to_string().into_bytes(),
        "S" => prng.pick(&["-1.5", "0.1", "1e300", "3", "inf", "-0"]).into(),
        "D" => prng.pick(&DATABASES).into(),
        word => word.replace('?', &prng.below(keys).to_string()).into_bytes(),
    };
    command.split(' ').map(word).collect()
}
