"""Prints the exported symbols and constants of the Go library without a Go toolchain: go.py DIRECTORY [--record].

With --record it prints what a release promises. Otherwise it prints everything that the source satisfies, which is a superset.
The source must be formatted with gofmt.
"""

import re
import sys
from collections import defaultdict
from pathlib import Path

LITERAL = r"""`[^`]*`|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'"""
NAMES = r"\w+(?:, \w+)*"


def depths(text):
    """Each literal or other character, with its end and the depth of brackets after it."""
    depth = 0
    for token in re.finditer(LITERAL + "|.", text, re.S):
        depth += (token[0] in ("(", "[", "{")) - (token[0] in (")", "]", "}"))
        yield token[0], token.end(), depth


def split(text, separator):
    """Splits outside of brackets and literals. A line that ends with an operator continues."""
    parts, start = [], 0
    for token, end, depth in depths(text):
        if token == separator and depth == 0 and not (token == "\n" and text[end - 2 : end - 1] in tuple("+|&,=")):
            parts.append(text[start : end - 1])
            start = end
    return [re.sub(r"[ \t]+", " ", part.strip()) for part in [*parts, text[start:]] if part.strip()]


def bracketed(text):
    """The contents of the bracket that the text starts with, and the rest."""
    end = next(end for _, end, depth in depths(text) if depth == 0)
    return text[1 : end - 1], text[end:].strip()


def types(parameters):
    """The types of a parameter list. Callers cannot depend on the names."""
    parts = split(parameters, ",")
    if not any(re.match(r"(?!chan )\w+ ", part) for part in parts):
        return [unnamed(part) for part in parts]
    found = []
    for part in reversed(parts):
        found.insert(0, unnamed(part.split(" ", 1)[1]) if " " in part else found[0])
    return found


def unnamed(kind):
    return "func" + signatures(kind[4:])[0] if kind.startswith("func(") else kind


def signatures(text):
    """The signature at the start of the text and, if it is variadic, also the one without its last parameter."""
    generics = ""
    if text.startswith("["):
        generics, text = bracketed(text)
        generics = f"[{generics}]"
    parameters, rest = bracketed(text)
    results = types(bracketed(rest)[0] if rest.startswith("(") else re.split(r"(?:^| )\{", rest)[0])
    parameters = types(parameters)
    lists = [parameters, parameters[:-1]] if parameters and parameters[-1].startswith("...") else [parameters]
    return [f"{generics}({', '.join(one)}) ({', '.join(results)})".removesuffix(" ()") for one in lists]


class Library:
    def __init__(self, directory, is_recording):
        self.is_recording = is_recording
        # The facts about each `package.Name`, as suffixes of that name.
        self.facts = defaultdict(set)
        # The definition that a name re-exports, the types that it embeds, and the methods of interfaces that programs implement.
        self.aliases, self.embedded, self.interfaces = {}, defaultdict(list), {}
        self.paths = {}
        module = re.search(r"^module (\S+)", (directory / "go.mod").read_text(), re.M)[1]
        for path in sorted(directory.rglob("*.go")):
            if not path.name.endswith("_test.go"):
                text = path.read_text(encoding="utf-8")
                self.is_generated = text.startswith("// Code generated")
                text = re.sub(rf"({LITERAL})|//[^\n]*|/\*.*?\*/", lambda match: match[1] or "", text, flags=re.S)
                self.package = re.search(r"^package (\w+)", text, re.M)[1]
                self.paths[self.package] = "/".join([module, *path.relative_to(directory).parts[:-1]])
                for declaration in split(text, "\n"):
                    self.declare(*declaration.split(" ", 1))

    def qualified(self, name):
        return name if "." in name else f"{self.package}.{name}"

    def declare(self, keyword, text):
        if keyword == "func":
            self.declare_function(text)
        elif keyword in ("type", "const", "var"):
            value = ""
            for iota, line in enumerate(split(bracketed(text)[0], "\n") if text.startswith("(") else [text]):
                names, rest = re.match(rf"({NAMES}) ?(.*)", line, re.S).groups()
                value = rest or value
                for name in names.split(", "):
                    if alias := re.fullmatch(r"= ((?:\w+\.)?[A-Za-z]\w*)", value):
                        self.aliases[self.qualified(name)] = self.qualified(alias[1])
                    facts = self.facts[self.qualified(name)]
                    if keyword == "type":
                        facts.update(self.describe_type(self.qualified(name), value))
                    elif keyword == "var":
                        facts.update([": var", *(f" wraps {error}" for error in re.findall(r", (Err\w+)", value))])
                    elif name == "Version":
                        facts.add(": const")
                    else:
                        facts.add(f": const {' '.join(re.sub(r'(?<![A-Za-z])iota', str(iota), value).split())}")

    def declare_function(self, text):
        receiver, text = bracketed(text) if text.startswith("(") else ("", text)
        name = re.match(r"\w+", text)[0]
        forms = signatures(text[len(name) :])[: 1 if self.is_recording else 2]
        if not receiver:
            self.facts[self.qualified(name)].update(f": func{form}" for form in forms)
        elif name[0].isupper():
            pointer, owner = re.search(r"(\*?)(\w+)(?:\[.*\])?$", receiver).groups()
            facts = self.facts[self.qualified(owner)]
            facts.update(f".{name}: method{form}" for form in forms)
            facts.update([] if pointer else [f".{name}: needs no pointer"])

    def describe_type(self, name, text):
        compound = re.match(r"(\[.*?\] )?(struct|interface) ?(?=\{)", text)
        if not compound:
            yield f": type {unnamed(text)}"
            return
        yield f": type {compound[0].strip()}"
        methods = []
        for line in split(bracketed(text[compound.end() :])[0], "\n"):
            line = re.sub(r" `.*`$", "", line)
            if embedded := re.fullmatch(r"\*?((?:\w+\.)?(\w+))", line):
                self.embedded[name].append(self.qualified(embedded[1]))
                if compound[2] == "struct" and embedded[2][0].isupper():
                    yield f".{embedded[2]}: field {line}"
            elif compound[2] == "struct":
                names, kind = re.match(rf"({NAMES}) (.*)", line, re.S).groups()
                yield from (f".{field}: field {unnamed(kind)}" for field in names.split(", ") if field[0].isupper())
            elif method := re.match(r"\w+(?=\()", line):
                methods.append(method[0])
                if method[0][0].isupper():
                    yield f".{method[0]}: method{signatures(line[method.end() :])[0]}"
        # The interfaces of generated code grow with the protocol.
        if compound[2] == "interface" and not self.is_generated:
            self.interfaces[name] = methods

    def required(self, name):
        """The methods of an interface. An embedded interface of another module is listed by its name."""
        return self.interfaces.get(name, [name]) + [method for inner in self.embedded[name] for method in self.required(inner)]

    def describe(self, name):
        if self.aliases.get(name) in self.facts:
            return self.describe(self.aliases[name])
        promoted = {fact for inner in self.embedded[name] for fact in self.describe(inner) if fact.startswith(".")}
        required = {f" requires {', '.join(sorted(self.required(name)))}"} if name in self.interfaces else set()
        return self.facts.get(name, set()) | promoted | required

    def items(self):
        # A type keeps its identity when it moves to another package of the module and leaves an alias.
        own_qualifiers = re.compile(rf"({LITERAL})|\b(?:{'|'.join(self.paths)})\.")
        for name in self.facts:
            package, symbol = name.split(".")
            if symbol[0].isupper() and "internal" not in self.paths[package].split("/"):
                yield f"package {package} is {self.paths[package]}"
                yield from (name + own_qualifiers.sub(lambda match: match[1] or "", fact) for fact in self.describe(name))


if __name__ == "__main__":
    print(*sorted(set(Library(Path(sys.argv[1]), "--record" in sys.argv).items())), sep="\n")
