//! Turns the text of a script into a syntax tree, and finds the variable for each name.

#![allow(clippy::disallowed_types, reason = "no result depends on the order in these tables")]

use std::collections::HashMap;
use std::ops::Range;

use super::lexer::{Keyword, LexError, Lexer, Token};
use super::syntax::{
    Call, Expression, Field, Function, FunctionIndex, Local, LocalId, Outer, OuterSource, Relation,
    Statement, StatementKind,
};
use crate::code::Operator;
use crate::strings::Strings;
use crate::value::{StringId, Value};

/// The maximum depth of nested blocks, functions and expressions, as in Lua 5.1. Chains of operators count,
/// too.
const DEPTH_MAX: usize = 200;

/// The maximum number of local variables that a function has at the same time, as in Lua 5.1.
const LOCALS_MAX: usize = 200;

/// The maximum number of variables that a function uses from the functions around it, as in Lua 5.1.
const UPVALUES_MAX: usize = 60;

/// The priority of `not`, `#` and the negative sign: higher than that of all operators but `^`.
const UNARY_PRIORITY: u8 = 8;

/// The source text is not a valid script. The text has the position and the cause.
type SyntaxError = String;

/// Parses a script. Its names and strings are added to `strings`. With `has_arg`, functions with `...` have
/// the variable `arg` of Lua 5.0. Returns all its functions, the main function last.
pub(crate) fn parse(
    strings: &mut Strings,
    name: &str,
    source: &[u8],
    has_arg: bool,
) -> Result<Vec<Function>, SyntaxError> {
    let mut parser = Parser {
        lexer: Lexer::new(source),
        strings,
        name,
        next: Next::default(),
        last_line: 1,
        ahead: None,
        functions: vec![Scope {
            function: Function { has_varargs: true, ..Function::default() },
            ..Scope::default()
        }],
        finished: Vec::new(),
        visible: HashMap::new(),
        depth: 0,
        has_arg,
    };
    parser.advance()?;
    let body = parser.block()?;
    if parser.next.token != Token::End {
        return Err(parser.expected("<eof>"));
    }
    let Scope { mut function, .. } = parser.functions.pop().expect("the main function");
    (function.body, function.last_line) = (body, parser.next.line);
    parser.finished.push(function);
    Ok(parser.finished)
}

struct Parser<'a> {
    lexer: Lexer<'a>,
    strings: &'a mut Strings,
    name: &'a str,
    next: Next,
    /// The line of the token before `next`.
    last_line: u32,
    /// The token after `next`, if it was read already.
    ahead: Option<Next>,
    /// The functions that have begun, the innermost last.
    functions: Vec<Scope>,
    /// The functions that have ended.
    finished: Vec<Function>,
    /// How many visible variables of all these functions have a name. Most names are global, and need no
    /// search.
    visible: HashMap<u32, usize>,
    depth: usize,
    has_arg: bool,
}

/// A token that was read, but not used yet.
struct Next {
    token: Token,
    line: u32,
    /// The content of a name or a string.
    text: Vec<u8>,
    /// The token as it is written, for errors.
    written: Range<usize>,
}

impl Default for Next {
    fn default() -> Next {
        Next { token: Token::End, line: 1, text: Vec::new(), written: 0..0 }
    }
}

/// A function, and what is visible at the present place in it.
#[derive(Default)]
struct Scope {
    function: Function,
    visible: Vec<LocalId>,
    /// The number of loops around the present place.
    loops: usize,
    /// The variable `arg` of a function with `...`.
    arg: Option<LocalId>,
    /// Whether the function itself names this variable.
    uses_arg: bool,
    /// Whether the body contains `...`.
    uses_varargs: bool,
}

type Parsed<T> = Result<T, SyntaxError>;

impl Parser<'_> {
    fn advance(&mut self) -> Parsed<()> {
        self.last_line = self.next.line;
        self.next = match self.ahead.take() {
            Some(ahead) => ahead,
            None => self.read()?,
        };
        Ok(())
    }

    fn read(&mut self) -> Parsed<Next> {
        let token = self.lexer.next();
        let line = self.lexer.line;
        let token = token.map_err(|LexError(error, near)| {
            let near = near.map_or("<eof>".into(), |near| String::from_utf8_lossy(&near).into_owned());
            format!("{}:{line}: {error} near '{near}'", self.name)
        })?;
        let written = self.lexer.last_token();
        Ok(Next { token, line, text: std::mem::take(&mut self.lexer.text), written })
    }

    /// An error at the present token.
    fn error(&self, text: &str) -> SyntaxError {
        let near = match self.next.token {
            Token::End => "<eof>".to_owned(),
            Token::Unknown(byte) if byte.is_ascii_control() => format!("char({byte})"),
            _ => self.lexer.written(self.next.written.clone()),
        };
        format!("{}:{}: {text} near '{near}'", self.name, self.next.line)
    }

    fn expected(&self, wanted: &str) -> SyntaxError {
        self.error(&format!("'{wanted}' expected"))
    }

    fn is_symbol(&self, symbol: &str) -> bool {
        matches!(self.next.token, Token::Symbol(present) if present == symbol)
    }

    fn accept_symbol(&mut self, symbol: &str) -> Parsed<bool> {
        let is_next = self.is_symbol(symbol);
        if is_next {
            self.advance()?;
        }
        Ok(is_next)
    }

    fn accept(&mut self, keyword: Keyword) -> Parsed<bool> {
        let is_next = self.next.token == Token::Keyword(keyword);
        if is_next {
            self.advance()?;
        }
        Ok(is_next)
    }

    fn expect_symbol(&mut self, symbol: &str) -> Parsed<()> {
        if self.accept_symbol(symbol)? { Ok(()) } else { Err(self.expected(symbol)) }
    }

    fn expect(&mut self, keyword: Keyword) -> Parsed<()> {
        if self.accept(keyword)? { Ok(()) } else { Err(self.expected(keyword.text())) }
    }

    /// Skips the token `closing`, which ends what `opening` began in `line`. `is_next`: whether it is the
    /// next token. If not, the error also names `opening`, unless that is in the same line.
    fn expect_end(&mut self, is_next: bool, closing: &str, opening: &str, line: u32) -> Parsed<()> {
        if is_next {
            return self.advance();
        }
        if line == self.next.line {
            return Err(self.expected(closing));
        }
        Err(self.error(&format!("'{closing}' expected (to close '{opening}' at line {line})")))
    }

    fn expect_block_end(&mut self, closing: Keyword, opening: Keyword, line: u32) -> Parsed<()> {
        self.expect_end(self.next.token == Token::Keyword(closing), closing.text(), opening.text(), line)
    }

    fn name(&mut self) -> Parsed<StringId> {
        if self.next.token != Token::Name {
            return Err(self.error("'<name>' expected"));
        }
        let id = self.strings.intern(&self.next.text);
        self.advance()?;
        Ok(id)
    }

    /// Calls `parse` one level deeper. The limit for the depth keeps a script from exhausting the stack of
    /// the thread.
    fn nested<T>(&mut self, parse: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        self.check_depth(self.depth + 1)?;
        self.depth += 1;
        let parsed = parse(self);
        self.depth -= 1;
        parsed
    }

    fn check_depth(&self, depth: usize) -> Parsed<()> {
        if depth > DEPTH_MAX { Err(self.error("chunk has too many syntax levels")) } else { Ok(()) }
    }

    fn scope(&mut self) -> &mut Scope {
        self.functions.last_mut().expect("there is always a function")
    }

    /// Creates a local variable that is not visible yet.
    fn new_local(&mut self, name: StringId) -> LocalId {
        let locals = &mut self.scope().function.locals;
        locals.push(Local { name, is_shared: false });
        locals.len() - 1
    }

    /// Makes local variables visible.
    fn show(&mut self, locals: &[LocalId]) -> Parsed<()> {
        for local in locals {
            let name = self.scope().function.locals[*local].name;
            *self.visible.entry(name.0).or_default() += 1;
        }
        self.scope().visible.extend_from_slice(locals);
        if self.scope().visible.len() > LOCALS_MAX {
            return Err(self.error("function has more than 200 local variables"));
        }
        Ok(())
    }

    /// Parses with some more visible variables.
    fn with_locals<T>(
        &mut self,
        locals: &[LocalId],
        parse: impl FnOnce(&mut Self) -> Parsed<T>,
    ) -> Parsed<T> {
        let before = self.scope().visible.len();
        self.show(locals)?;
        let parsed = parse(self)?;
        for local in self.scope().visible.split_off(before) {
            let name = self.scope().function.locals[local].name;
            *self.visible.get_mut(&name.0).expect("it was counted") -= 1;
        }
        Ok(parsed)
    }

    /// The variable with this name at the present place.
    fn variable(&mut self, name: StringId) -> Parsed<Expression> {
        if self.visible.get(&name.0).is_none_or(|count| *count == 0) {
            return Ok(Expression::Global(name));
        }
        if let Some(local) = self.find_local(self.functions.len() - 1, name) {
            self.scope().uses_arg |= self.scope().arg == Some(local);
            return Ok(Expression::Local(local));
        }
        let upvalue = self.find_upvalue(self.functions.len() - 1, name)?;
        Ok(upvalue.map_or(Expression::Global(name), Expression::Upvalue))
    }

    fn find_local(&self, level: usize, name: StringId) -> Option<LocalId> {
        let Scope { function, visible, .. } = &self.functions[level];
        visible.iter().rev().copied().find(|local| function.locals[*local].name == name)
    }

    /// Finds a variable in the functions around the one at this level, and passes it on from one to the next.
    fn find_upvalue(&mut self, level: usize, name: StringId) -> Parsed<Option<u8>> {
        let upvalues = &self.functions[level].function.upvalues;
        if let Some(known) = upvalues.iter().position(|upvalue| upvalue.name == name) {
            return Ok(u8::try_from(known).ok());
        }
        let Some(outer) = level.checked_sub(1) else { return Ok(None) };
        let source = if let Some(local) = self.find_local(outer, name) {
            self.functions[outer].function.locals[local].is_shared = true;
            OuterSource::Local(local)
        } else {
            let Some(upvalue) = self.find_upvalue(outer, name)? else { return Ok(None) };
            OuterSource::Upvalue(upvalue)
        };
        let upvalues = &mut self.functions[level].function.upvalues;
        if upvalues.len() == UPVALUES_MAX {
            return Err(self.error("function has more than 60 upvalues"));
        }
        upvalues.push(Outer { name, source });
        Ok(u8::try_from(upvalues.len() - 1).ok())
    }

    fn ends_block(&self) -> bool {
        use Keyword::{Else, ElseIf, End, Until};
        matches!(self.next.token, Token::End | Token::Keyword(Else | ElseIf | End | Until))
    }

    /// Parses statements up to the end of the block. Their variables are not visible afterwards.
    fn block(&mut self) -> Parsed<Vec<Statement>> {
        self.with_locals(&[], Self::statements)
    }

    fn statements(&mut self) -> Parsed<Vec<Statement>> {
        let mut statements = Vec::new();
        while !self.ends_block() {
            let statement = self.nested(Self::statement)?;
            let is_last = matches!(statement.kind, StatementKind::Return(_) | StatementKind::Break);
            statements.push(statement);
            self.accept_symbol(";")?;
            if is_last {
                break;
            }
        }
        Ok(statements)
    }

    fn statement(&mut self) -> Parsed<Statement> {
        let line = self.next.line;
        let kind = match self.next.token {
            Token::Keyword(Keyword::If) => self.if_statement(line)?,
            Token::Keyword(Keyword::While) => self.while_loop(line)?,
            Token::Keyword(Keyword::Do) => {
                self.advance()?;
                let body = self.block()?;
                self.expect_block_end(Keyword::End, Keyword::Do, line)?;
                StatementKind::Do(body)
            }
            Token::Keyword(Keyword::For) => self.for_loop(line)?,
            Token::Keyword(Keyword::Repeat) => self.repeat_loop(line)?,
            Token::Keyword(Keyword::Function) => self.function_statement(line)?,
            Token::Keyword(Keyword::Local) => {
                self.advance()?;
                if self.accept(Keyword::Function)? { self.local_function(line)? } else { self.local()? }
            }
            Token::Keyword(Keyword::Return) => {
                self.advance()?;
                let is_empty = self.ends_block() || self.is_symbol(";");
                StatementKind::Return(if is_empty { Vec::new() } else { self.expressions()? })
            }
            Token::Keyword(Keyword::Break) => {
                self.advance()?;
                if self.scope().loops == 0 {
                    return Err(self.error("no loop to break"));
                }
                StatementKind::Break
            }
            _ => self.expression_statement()?,
        };
        Ok(Statement { kind, line })
    }

    fn if_statement(&mut self, line: u32) -> Parsed<StatementKind> {
        let (mut branches, mut otherwise) = (Vec::new(), Vec::new());
        loop {
            // Skip `if` or `elseif`.
            self.advance()?;
            let condition = self.expression()?;
            self.expect(Keyword::Then)?;
            branches.push((condition, self.block()?));
            if self.next.token != Token::Keyword(Keyword::ElseIf) {
                break;
            }
        }
        if self.accept(Keyword::Else)? {
            otherwise = self.block()?;
        }
        self.expect_block_end(Keyword::End, Keyword::If, line)?;
        Ok(StatementKind::If(branches, otherwise))
    }

    fn loop_body(&mut self, locals: &[LocalId]) -> Parsed<Vec<Statement>> {
        self.scope().loops += 1;
        let body = self.with_locals(locals, Self::block)?;
        self.scope().loops -= 1;
        Ok(body)
    }

    fn while_loop(&mut self, line: u32) -> Parsed<StatementKind> {
        self.advance()?;
        let condition = self.expression()?;
        self.expect(Keyword::Do)?;
        let body = self.loop_body(&[])?;
        self.expect_block_end(Keyword::End, Keyword::While, line)?;
        Ok(StatementKind::While(condition, body))
    }

    /// The condition after `until` can use the variables of the block.
    fn repeat_loop(&mut self, line: u32) -> Parsed<StatementKind> {
        self.advance()?;
        self.scope().loops += 1;
        let (body, condition) = self.with_locals(&[], |parser| {
            let body = parser.statements()?;
            parser.scope().loops -= 1;
            parser.expect_block_end(Keyword::Until, Keyword::Repeat, line)?;
            Ok((body, parser.expression()?))
        })?;
        Ok(StatementKind::Repeat(body, condition))
    }

    fn for_loop(&mut self, line: u32) -> Parsed<StatementKind> {
        self.advance()?;
        let mut names = vec![self.name()?];
        let kind = if self.accept_symbol("=")? {
            let mut range = vec![self.expression()?];
            self.expect_symbol(",")?;
            range.push(self.expression()?);
            if self.accept_symbol(",")? {
                range.push(self.expression()?);
            }
            self.expect(Keyword::Do)?;
            let local = self.new_local(names[0]);
            StatementKind::For(local, range, self.loop_body(&[local])?)
        } else if self.is_symbol(",") || self.next.token == Token::Keyword(Keyword::In) {
            while self.accept_symbol(",")? {
                names.push(self.name()?);
            }
            self.expect(Keyword::In)?;
            let iterator = self.expressions()?;
            self.expect(Keyword::Do)?;
            let locals: Vec<LocalId> = names.into_iter().map(|name| self.new_local(name)).collect();
            let body = self.loop_body(&locals)?;
            StatementKind::ForEach(locals, iterator, body)
        } else {
            return Err(self.error("'=' or 'in' expected"));
        };
        self.expect_block_end(Keyword::End, Keyword::For, line)?;
        Ok(kind)
    }

    /// `function a.b:c() ... end`
    fn function_statement(&mut self, line: u32) -> Parsed<StatementKind> {
        self.advance()?;
        let name = self.name()?;
        let (mut target, mut is_method) = (self.variable(name)?, false);
        while !is_method && (self.is_symbol(".") || self.is_symbol(":")) {
            is_method = self.is_symbol(":");
            self.advance()?;
            let field = Expression::Constant(Value::String(self.name()?));
            target = Expression::Index(Box::new([target, field]), line);
        }
        let function = self.function(is_method, line)?;
        Ok(StatementKind::Assign(vec![target], vec![Expression::Function(function)]))
    }

    fn local_function(&mut self, line: u32) -> Parsed<StatementKind> {
        let name = self.name()?;
        let local = self.new_local(name);
        self.show(&[local])?;
        Ok(StatementKind::LocalFunction(local, self.function(false, line)?))
    }

    fn local(&mut self) -> Parsed<StatementKind> {
        let mut names = vec![self.name()?];
        while self.accept_symbol(",")? {
            names.push(self.name()?);
        }
        let values = if self.accept_symbol("=")? { self.expressions()? } else { Vec::new() };
        let locals: Vec<LocalId> = names.into_iter().map(|name| self.new_local(name)).collect();
        self.show(&locals)?;
        Ok(StatementKind::Local(locals, values))
    }

    /// An assignment or a call.
    fn expression_statement(&mut self) -> Parsed<StatementKind> {
        let mut first = self.suffixed()?;
        if !self.is_symbol("=") && !self.is_symbol(",") {
            return match &mut first {
                Expression::Call(call) => Ok(StatementKind::Call(std::mem::take(call))),
                _ => Err(self.error("syntax error")),
            };
        }
        let mut targets = vec![first];
        loop {
            let is_variable = matches!(
                targets.last(),
                Some(
                    Expression::Local(_)
                        | Expression::Upvalue(_)
                        | Expression::Global(_)
                        | Expression::Index(..)
                )
            );
            if !is_variable {
                return Err(self.error("syntax error"));
            }
            if !self.accept_symbol(",")? {
                break;
            }
            targets.push(self.suffixed()?);
            self.check_depth(self.depth + targets.len())?;
        }
        self.expect_symbol("=")?;
        Ok(StatementKind::Assign(targets, self.expressions()?))
    }

    fn expressions(&mut self) -> Parsed<Vec<Expression>> {
        let mut expressions = vec![self.expression()?];
        while self.accept_symbol(",")? {
            expressions.push(self.expression()?);
        }
        Ok(expressions)
    }

    fn expression(&mut self) -> Parsed<Expression> {
        self.binary(0)
    }

    /// Parses operands with operators of a higher priority than `limit` between them.
    fn binary(&mut self, limit: u8) -> Parsed<Expression> {
        self.nested(|parser| {
            let mut left = parser.unary()?;
            let mut chain = 0;
            while let Some((operator, priority, right_priority)) = operator_of(parser.next.token)
                && priority > limit
            {
                let line = parser.next.line;
                parser.advance()?;
                let right = parser.binary(right_priority)?;
                left = join(operator, left, right, line);
                chain += 1;
                parser.check_depth(parser.depth + chain)?;
            }
            Ok(left)
        })
    }

    fn unary(&mut self) -> Parsed<Expression> {
        if self.accept(Keyword::Not)? {
            return Ok(Expression::Not(Box::new(self.binary(UNARY_PRIORITY)?)));
        }
        if self.accept_symbol("-")? {
            return Ok(match self.binary(UNARY_PRIORITY)? {
                Expression::Constant(Value::Number(number)) => Expression::Constant(Value::Number(-number)),
                operand => Expression::Negate(Box::new(operand)),
            });
        }
        if self.accept_symbol("#")? {
            return Ok(Expression::Length(Box::new(self.binary(UNARY_PRIORITY)?)));
        }
        self.simple()
    }

    fn simple(&mut self) -> Parsed<Expression> {
        let constant = match self.next.token {
            Token::Number(number) => Value::Number(number),
            Token::String => Value::String(self.strings.intern(&self.next.text)),
            Token::Keyword(Keyword::Nil) => Value::Nil,
            Token::Keyword(Keyword::True) => Value::Boolean(true),
            Token::Keyword(Keyword::False) => Value::Boolean(false),
            Token::Symbol("...") => {
                if !self.scope().function.has_varargs {
                    return Err(self.error("cannot use '...' outside a vararg function"));
                }
                self.advance()?;
                self.scope().uses_varargs = true;
                return Ok(Expression::VarArgs);
            }
            Token::Symbol("{") => return self.table(),
            Token::Keyword(Keyword::Function) => {
                let line = self.next.line;
                self.advance()?;
                return Ok(Expression::Function(self.function(false, line)?));
            }
            _ => return self.suffixed(),
        };
        self.advance()?;
        Ok(Expression::Constant(constant))
    }

    /// A variable or an expression in parentheses, followed by fields and calls.
    fn suffixed(&mut self) -> Parsed<Expression> {
        let line = self.next.line;
        let mut expression = if self.accept_symbol("(")? {
            let inner = self.expression()?;
            self.expect_end(self.is_symbol(")"), ")", "(", line)?;
            Expression::Single(Box::new(inner))
        } else if self.next.token == Token::Name {
            let name = self.name()?;
            self.variable(name)?
        } else {
            return Err(self.error("unexpected symbol"));
        };
        for length in 0.. {
            self.check_depth(self.depth + length)?;
            let line = self.next.line;
            expression = match self.next.token {
                Token::Symbol(".") => {
                    self.advance()?;
                    let name = Expression::Constant(Value::String(self.name()?));
                    Expression::Index(Box::new([expression, name]), line)
                }
                Token::Symbol("[") => {
                    self.advance()?;
                    let key = self.expression()?;
                    self.expect_symbol("]")?;
                    Expression::Index(Box::new([expression, key]), line)
                }
                Token::Symbol(":") => {
                    self.advance()?;
                    let method = self.name()?;
                    self.call(expression, Some(method))?
                }
                Token::Symbol("(" | "{") | Token::String => self.call(expression, None)?,
                _ => break,
            };
        }
        Ok(expression)
    }

    fn call(&mut self, function: Expression, method: Option<StringId>) -> Parsed<Expression> {
        let line = self.next.line;
        let arguments = match self.next.token {
            Token::Symbol("(") => {
                if line != self.last_line {
                    return Err(self.error("ambiguous syntax (function call x new statement)"));
                }
                self.advance()?;
                let arguments = if self.is_symbol(")") { Vec::new() } else { self.expressions()? };
                self.expect_end(self.is_symbol(")"), ")", "(", line)?;
                arguments
            }
            Token::Symbol("{") => vec![self.table()?],
            Token::String => vec![self.simple()?],
            _ => return Err(self.error("function arguments expected")),
        };
        Ok(Expression::Call(Box::new(Call { function, method, arguments, line })))
    }

    fn table(&mut self) -> Parsed<Expression> {
        let line = self.next.line;
        self.advance()?;
        let mut fields = Vec::new();
        while !self.is_symbol("}") {
            fields.push(self.nested(Self::field)?);
            if !self.accept_symbol(",")? && !self.accept_symbol(";")? {
                break;
            }
        }
        self.expect_end(self.is_symbol("}"), "}", "{", line)?;
        Ok(Expression::Table(fields, line))
    }

    fn field(&mut self) -> Parsed<Field> {
        if self.accept_symbol("[")? {
            let key = self.expression()?;
            self.expect_symbol("]")?;
            self.expect_symbol("=")?;
            return Ok(Field::Named(key, self.expression()?));
        }
        if self.next.token == Token::Name {
            let ahead = self.read()?;
            let is_named = ahead.token == Token::Symbol("=");
            self.ahead = Some(ahead);
            if is_named {
                let key = Expression::Constant(Value::String(self.name()?));
                self.advance()?;
                return Ok(Field::Named(key, self.expression()?));
            }
        }
        Ok(Field::Value(self.expression()?))
    }

    /// The parameters and the body of a function.
    fn function(&mut self, is_method: bool, line: u32) -> Parsed<FunctionIndex> {
        self.functions.push(Scope::default());
        let mut parameters = Vec::new();
        if is_method {
            let name = self.strings.intern(b"self");
            parameters.push(self.new_local(name));
        }
        self.expect_symbol("(")?;
        while !self.is_symbol(")") {
            if self.accept_symbol("...")? {
                self.scope().function.has_varargs = true;
                break;
            }
            let name = self.name()?;
            parameters.push(self.new_local(name));
            if !self.accept_symbol(",")? {
                break;
            }
            if self.is_symbol(")") {
                return Err(self.error("'<name>' expected"));
            }
        }
        self.expect_symbol(")")?;
        if self.has_arg && self.scope().function.has_varargs {
            let name = self.strings.intern(b"arg");
            self.scope().arg = Some(self.new_local(name));
        }
        let visible: Vec<LocalId> = parameters.iter().copied().chain(self.scope().arg).collect();
        let mut body = self.with_locals(&visible, Self::block)?;
        body.splice(..0, self.declare_arg(line));
        let last_line = self.next.line;
        self.expect_block_end(Keyword::End, Keyword::Function, line)?;
        let Scope { mut function, .. } = self.functions.pop().expect("it was added above");
        function.parameters = u8::try_from(parameters.len()).expect("the number of variables is limited");
        (function.body, function.last_line) = (body, last_line);
        self.finished.push(function);
        Ok(self.finished.len() - 1)
    }

    /// The statement that gives `arg` its value, if the present function needs one. As in Lua 5.1, that is a
    /// table with the further arguments and their number `n`, or nil if the body contains `...`.
    fn declare_arg(&mut self, line: u32) -> Option<Statement> {
        let Scope { function, arg, uses_arg, uses_varargs, .. } = &*self.scope();
        let (arg, is_nil) = (arg.filter(|arg| *uses_arg || function.locals[*arg].is_shared)?, *uses_varargs);
        let [select, hash, key] = ["select", "#", "n"].map(|text| self.strings.intern(text.as_bytes()));
        let arguments = vec![Expression::Constant(Value::String(hash)), Expression::VarArgs];
        let count = Call { function: Expression::Global(select), method: None, arguments, line };
        let count = Field::Named(Expression::Constant(Value::String(key)), Expression::Call(Box::new(count)));
        let value = match is_nil {
            true => Expression::Constant(Value::Nil),
            false => Expression::Table(vec![count, Field::Value(Expression::VarArgs)], line),
        };
        Some(Statement { kind: StatementKind::Local(vec![arg], vec![value]), line })
    }
}

/// A binary operator.
#[derive(Clone, Copy)]
enum Binary {
    Arithmetic(Operator),
    Concatenate,
    Compare(Relation),
    And,
    Or,
}

/// The operator that a token stands for, with its priorities. If the second one is lower, the operator groups
/// from right to left.
fn operator_of(token: Token) -> Option<(Binary, u8, u8)> {
    use Binary::{And, Arithmetic, Compare, Concatenate, Or};
    Some(match token {
        Token::Keyword(Keyword::Or) => (Or, 1, 1),
        Token::Keyword(Keyword::And) => (And, 2, 2),
        Token::Symbol(symbol) => match symbol {
            "<" => (Compare(Relation::Less), 3, 3),
            ">" => (Compare(Relation::Greater), 3, 3),
            "<=" => (Compare(Relation::LessOrEqual), 3, 3),
            ">=" => (Compare(Relation::GreaterOrEqual), 3, 3),
            "~=" => (Compare(Relation::NotEqual), 3, 3),
            "==" => (Compare(Relation::Equal), 3, 3),
            ".." => (Concatenate, 5, 4),
            "+" => (Arithmetic(Operator::Add), 6, 6),
            "-" => (Arithmetic(Operator::Subtract), 6, 6),
            "*" => (Arithmetic(Operator::Multiply), 7, 7),
            "/" => (Arithmetic(Operator::Divide), 7, 7),
            "%" => (Arithmetic(Operator::Modulo), 7, 7),
            "^" => (Arithmetic(Operator::Power), 10, 9),
            _ => return None,
        },
        _ => return None,
    })
}

fn join(operator: Binary, left: Expression, mut right: Expression, line: u32) -> Expression {
    match operator {
        Binary::Concatenate => {
            // `a .. (b .. c)` is one instruction.
            let mut parts = vec![left];
            match &mut right {
                Expression::Concatenate(others, _) => parts.append(others),
                _ => parts.push(right),
            }
            Expression::Concatenate(parts, line)
        }
        Binary::Arithmetic(operator) => Expression::Arithmetic(operator, Box::new([left, right]), line),
        Binary::Compare(relation) => Expression::Compare(relation, Box::new([left, right]), line),
        Binary::And => Expression::And(Box::new([left, right])),
        Binary::Or => Expression::Or(Box::new([left, right])),
    }
}
