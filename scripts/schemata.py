"""Writes all mutants of a file into it at once, each behind a switch: one build then serves all of them.

`cargo mutants --list --json` says what to change and where; the syntax tree (tree-sitter) says how far an operand
reaches. A replacement stands on a line of its own, marked `/*M17*/`, so that the compiler's refusal names it.
"""
import collections
import re

import tree_sitter
import tree_sitter_rust

PARSER = tree_sitter.Parser(tree_sitter.Language(tree_sitter_rust.language()))

SWITCH = '''
/// The mutant that is switched on, and the ones that were reached.
#[doc(hidden)]
pub mod mutant {
    use std::io::Write;
    use std::sync::OnceLock;
    use std::sync::atomic::{AtomicBool, Ordering};

    static CURRENT: OnceLock<u32> = OnceLock::new();
    static REACHED: OnceLock<Option<std::fs::File>> = OnceLock::new();
    static SEEN: [AtomicBool; %d] = [const { AtomicBool::new(false) }; %d];

    fn current(n: u32) -> u32 {
        if !SEEN[n as usize].load(Ordering::Relaxed) {
            SEEN[n as usize].store(true, Ordering::Relaxed);
            let file = REACHED.get_or_init(|| {
                let path = std::env::var_os("SURUS_REACHED")?;
                std::fs::OpenOptions::new().append(true).create(true).open(path).ok()
            });
            if let Some(mut file) = file.as_ref() {
                file.write_all(format!("{n}\\n").as_bytes()).ok();
            }
        }
        *CURRENT.get_or_init(|| {
            std::env::var("SURUS_MUTANT").ok().and_then(|n| n.parse().ok()).unwrap_or(u32::MAX)
        })
    }

    pub fn on(n: u32) -> bool {
        current(n) == n
    }

    /// 0: none of these; 1: the first.
    pub fn which(first: u32, count: u32) -> u32 {
        let now = current(first);
        if (first..first + count).contains(&now) { now - first + 1 } else { 0 }
    }
}
'''


class File:
    """One source file with the mutants that it is to carry: (number, mutant) as cargo-mutants lists them."""

    def __init__(self, text, mutants):
        self.text = text.encode()
        starts = [0]
        for line in self.text.split(b"\n"):
            starts.append(starts[-1] + len(line) + 1)
        self.starts = starts
        self.at = collections.defaultdict(list)
        self.planted = collections.defaultdict(list)
        for number, mutant in mutants:
            if mutant["genre"] == "Planted":
                self.planted[mutant["bytes"]].append((number, mutant["replacement"]))
                continue
            # A function's span begins with its comment: its end names it.
            is_whole = mutant["genre"] == "FnValue"
            place = mutant["function"]["span"]["end"] if is_whole else mutant["span"]["start"]
            self.at[mutant["genre"], self.offset(place)].append((number, mutant["replacement"]))

    def offset(self, place):
        begin = self.starts[place["line"] - 1]
        line = self.text[begin:self.starts[place["line"]]].decode()
        return begin + len(line[:place["column"] - 1].encode())

    def render(self, node=None):
        node = node or PARSER.parse(self.text).root_node
        special = getattr(self, node.type, None)
        text = special(node) if special else self.plain(node)
        for number, instead in self.planted.pop((node.start_byte, node.end_byte), []):
            text = switched(number, instead, text, node.type == "expression_statement")
        return text

    def token_tree(self, node):
        """The arguments of a macro have no syntax tree: a planted fault is a row of their tokens."""
        tokens, instead = node.children, {}
        for first in range(len(tokens)):
            for last in range(first + 1, len(tokens)):
                for number, other in self.planted.pop((tokens[first].start_byte, tokens[last].end_byte), []):
                    text = self.text[tokens[first].start_byte:tokens[last].end_byte].decode()
                    instead |= {token.id: "" for token in tokens[first:last + 1]}
                    instead[tokens[first].id] = switched(number, other, text, text.endswith(";"))
        return self.plain(node, instead)

    def plain(self, node, instead=None):
        """The node's text, with its children rendered; `instead`: other texts for some of them."""
        out, at = [], node.start_byte
        for child in node.children:
            out.append(self.text[at:child.start_byte].decode())
            other = (instead or {}).get(child.id)
            out.append(self.render(child) if other is None else other)
            at = child.end_byte
        return "".join(out) + self.text[at:node.end_byte].decode()

    def shorthand_field_initializer(self, node):
        """`Point { x }`: with a switch the field needs its name and a value."""
        name = text = node.text.decode()
        for number, instead in self.planted.pop((node.start_byte, node.end_byte), []):
            value = instead.removeprefix(f"{name}: ")
            text = f"if crate::mutant::on({number}) {{\n/*M{number}*/ {value}\n}} else {{ {text} }}"
        return name if text == name else f"{name}: {text}"

    def function_item(self, node):
        body = node.child_by_field_name("body")
        if body is None:
            return self.plain(node)
        text = self.plain(body)
        for number, value in self.at.get(("FnValue", node.end_byte), []):
            text = f"{{ if crate::mutant::on({number}) {{\nreturn /*M{number}*/ {value};\n}} {text[1:]}"
        return self.plain(node, {body.id: text})

    def binary_expression(self, node):
        operator = node.child_by_field_name("operator")
        found = self.at.get(("BinaryOperator", operator.start_byte))
        if not found:
            return self.plain(node)
        left = self.render(node.child_by_field_name("left"))
        right = self.render(node.child_by_field_name("right"))
        sign = operator.text.decode()
        if sign in ("&&", "||"):
            number = found[0][0]
            how = "!=" if sign == "&&" else "=="
            # Not evaluated twice, and the right side only where it is asked for.
            return (f"{{ let l: bool = {left}; if l {how} crate::mutant::on({number}) "
                    f"{{ {right} }} else {{ l }} }}")
        by = "*" if sign in ("==", "!=", "<", "<=", ">", ">=") else ""
        ref = "&" if by else ""
        return (f"(match ({ref}({left}), {ref}({right})) {{ (l, r) => "
                f"{self.choice(found, f'{by}l', f'{by}r')}_ => {by}l {sign} {by}r }} }})")

    @staticmethod
    def choice(found, left, right):
        first = found[0][0]
        rows = "".join(f"{number - first + 1} => /*M{number}*/ {left} {sign} {right},\n" for number, sign in found)
        return f"match crate::mutant::which({first}, {found[-1][0] - first + 1}) {{\n{rows}"

    def compound_assignment_expr(self, node):
        operator = node.child_by_field_name("operator")
        found = self.at.get(("BinaryOperator", operator.start_byte))
        if not found:
            return self.plain(node)
        left = self.render(node.child_by_field_name("left"))
        right = self.render(node.child_by_field_name("right"))
        return (f"{{ let r = {right}; {self.choice(found, left, 'r')}"
                f"_ => {left} {operator.text.decode()} r }} }}")

    def unary_expression(self, node):
        found = self.at.get(("UnaryOperator", node.start_byte))
        if not found:
            return self.plain(node)
        number, operand = found[0][0], self.render(node.children[1])
        sign = node.children[0].text.decode()
        return f"{{ let x = {operand}; if crate::mutant::on({number}) {{ x }} else {{ {sign}x }} }}"

    def match_arm(self, node):
        pattern = node.child_by_field_name("pattern")
        arm = self.at.get(("MatchArm", node.start_byte), [])
        condition = pattern.child_by_field_name("condition")
        guards = self.at.get(("MatchArmGuard", condition.start_byte), []) if condition else []
        if not arm and not guards or condition is not None and "let" in condition.type:
            return self.plain(node)
        if condition is None:
            return self.plain(node, {pattern.id: f"{self.plain(pattern)} if !crate::mutant::on({arm[0][0]})"})
        asked = f"({self.render(condition)})"
        for number, value in guards:
            asked = f"(crate::mutant::on({number}) || {asked})" if value == "true" else \
                f"(!crate::mutant::on({number}) && {asked})"
        for number, _ in arm:
            asked = f"(!crate::mutant::on({number}) && {asked})"
        return self.plain(node, {pattern.id: self.plain(pattern, {condition.id: asked})})


def switched(number, instead, text, is_statement):
    whole = f"if crate::mutant::on({number}) {{\n/*M{number}*/ {instead}\n}} else {{ {text} }}"
    return whole if is_statement else f"({whole})"


def carried(text):
    """The mutants that this text has a switch for."""
    found = {int(number) for number in re.findall(r"mutant::on\((\d+)\)", text)}
    return found | {int(number) for number in re.findall(r"/\*M(\d+)\*/", text)}


def refused(lines, first, last):
    """The mutants that an error in these lines (counted from 1) is about."""
    text = "\n".join(lines[first - 1:last])
    marked = {int(number) for number in re.findall(r"/\*M(\d+)\*/", text)}
    if marked:
        return marked
    found = carried(text)
    for begin, count in re.findall(r"mutant::which\((\d+), (\d+)\)", text):
        found |= set(range(int(begin), int(begin) + int(count)))
    return found
