//! `math`. The results do not depend on the processor.

use crate::error::Error;
use crate::machine::{Arguments, Host, Machine};
use crate::value::Value;

/// Numbers that Redis returns from its generator are below this one.
const RANDOM_MAX: u32 = i32::MAX.unsigned_abs();

pub(super) fn add(machine: &mut Machine) {
    let library = machine.add_library(
        "math",
        &[
            ("abs", |machine, _, arguments| map(machine, arguments, f64::abs)),
            ("acos", |machine, _, arguments| map(machine, arguments, libm::acos)),
            ("asin", |machine, _, arguments| map(machine, arguments, libm::asin)),
            ("atan", |machine, _, arguments| map(machine, arguments, libm::atan)),
            ("atan2", |machine, _, arguments| map_two(machine, arguments, libm::atan2)),
            ("ceil", |machine, _, arguments| map(machine, arguments, f64::ceil)),
            ("cos", |machine, _, arguments| map(machine, arguments, libm::cos)),
            ("cosh", |machine, _, arguments| map(machine, arguments, libm::cosh)),
            ("deg", |machine, _, arguments| {
                map(machine, arguments, |number| number / (std::f64::consts::PI / 180.0))
            }),
            ("exp", |machine, _, arguments| map(machine, arguments, libm::exp)),
            ("floor", |machine, _, arguments| map(machine, arguments, f64::floor)),
            ("fmod", |machine, _, arguments| map_two(machine, arguments, |left, right| left % right)),
            ("mod", |machine, _, arguments| map_two(machine, arguments, |left, right| left % right)),
            ("frexp", frexp),
            ("ldexp", ldexp),
            ("log", |machine, _, arguments| map(machine, arguments, libm::log)),
            ("log10", |machine, _, arguments| map(machine, arguments, libm::log10)),
            ("max", |machine, _, arguments| select(machine, arguments, |new, best| new > best)),
            ("min", |machine, _, arguments| select(machine, arguments, |new, best| new < best)),
            ("modf", modf),
            ("pow", |machine, _, arguments| map_two(machine, arguments, libm::pow)),
            ("rad", |machine, _, arguments| {
                map(machine, arguments, |number| number * (std::f64::consts::PI / 180.0))
            }),
            ("random", random),
            ("randomseed", |machine, _, arguments| {
                // The numbers that follow are those of Redis.
                let seed = machine.integer_argument(arguments, 0)?.cast_unsigned();
                machine.random = (seed & u64::from(u32::MAX)) << 16 | 0x330E;
                Ok(0)
            }),
            ("sin", |machine, _, arguments| map(machine, arguments, libm::sin)),
            ("sinh", |machine, _, arguments| map(machine, arguments, libm::sinh)),
            ("sqrt", |machine, _, arguments| map(machine, arguments, f64::sqrt)),
            ("tan", |machine, _, arguments| map(machine, arguments, libm::tan)),
            ("tanh", |machine, _, arguments| map(machine, arguments, libm::tanh)),
        ],
    );
    machine.set_field(library, "pi", Value::Number(std::f64::consts::PI));
    machine.set_field(library, "huge", Value::Number(f64::INFINITY));
}

fn map(machine: &mut Machine, arguments: Arguments, function: fn(f64) -> f64) -> Result<usize, Error> {
    let result = function(machine.number_argument(arguments, 0)?);
    machine.return_one(Value::Number(result))
}

fn map_two(
    machine: &mut Machine,
    arguments: Arguments,
    function: fn(f64, f64) -> f64,
) -> Result<usize, Error> {
    let result = function(machine.number_argument(arguments, 0)?, machine.number_argument(arguments, 1)?);
    machine.return_one(Value::Number(result))
}

/// The first number for which `is_better` holds compared with all others.
fn select(
    machine: &mut Machine,
    arguments: Arguments,
    is_better: fn(f64, f64) -> bool,
) -> Result<usize, Error> {
    let mut best = machine.number_argument(arguments, 0)?;
    for index in 1..arguments.len() {
        let number = machine.number_argument(arguments, index)?;
        if is_better(number, best) {
            best = number;
        }
    }
    machine.return_one(Value::Number(best))
}

fn frexp(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let (fraction, exponent) = libm::frexp(machine.number_argument(arguments, 0)?);
    machine.push(Value::Number(fraction));
    machine.push(Value::Number(exponent.into()));
    Ok(2)
}

fn ldexp(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let (number, exponent) = (machine.number_argument(arguments, 0)?, machine.int_argument(arguments, 1)?);
    machine.return_one(Value::Number(libm::ldexp(number, exponent)))
}

fn modf(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    let number = machine.number_argument(arguments, 0)?;
    let fraction = if number.is_infinite() { 0.0_f64.copysign(number) } else { number - number.trunc() };
    machine.push(Value::Number(number.trunc()));
    machine.push(Value::Number(fraction));
    Ok(2)
}

/// `math.random([[lowest,] highest])`
fn random(machine: &mut Machine, _: &mut dyn Host, arguments: Arguments) -> Result<usize, Error> {
    machine.random = machine.random.wrapping_mul(0x5_DEEC_E66D).wrapping_add(0xB) & ((1 << 48) - 1);
    let number = u32::try_from(machine.random >> 17).expect("31 of 48 bits are left") % RANDOM_MAX;
    let fraction = f64::from(number) / f64::from(RANDOM_MAX);
    let (lowest, highest) = match arguments.len() {
        0 => return machine.return_one(Value::Number(fraction)),
        1 => (1, machine.integer_argument(arguments, 0)?),
        2 => (machine.integer_argument(arguments, 0)?, machine.integer_argument(arguments, 1)?),
        _ => return Err(Error::new("wrong number of arguments")),
    };
    if lowest > highest {
        return Err(Error::Argument(arguments.len(), "interval is empty".into()));
    }
    #[expect(clippy::cast_precision_loss, reason = "as in Lua")]
    let [lowest, highest] = [lowest as f64, highest as f64];
    machine.return_one(Value::Number((fraction * (highest - lowest + 1.0)).floor() + lowest))
}
