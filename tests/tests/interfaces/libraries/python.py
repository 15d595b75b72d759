"""Prints the symbols and defaults of the Python library without importing it: python.py DIRECTORY [--record].

With --record it prints what a release promises. Otherwise it prints everything that the source satisfies, which is a superset.
"""

import ast
import builtins
import sys
from pathlib import Path

# These were released without `__all__`, so every name without an underscore is public. Other modules without `__all__` are private,
# apart from the definitions that a public module exports.
OPEN_MODULES = {"outrigger.application", "outrigger.protocol", "outrigger.sessions"}
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)


def is_public(name):
    return not name.startswith("_") or (name.endswith("__") and name not in ("__all__", "__slots__", "__post_init__"))


def bindings(body):
    """The statement that binds each name."""
    found = {}
    for node in body:
        if isinstance(node, (ast.ClassDef, *FUNCTIONS)):
            found[node.name] = node
        elif isinstance(node, ast.ImportFrom):
            found.update({alias.asname or alias.name: node for alias in node.names})
        elif isinstance(node, (ast.Assign, ast.AnnAssign)):
            for target in node.targets if isinstance(node, ast.Assign) else [node.target]:
                found.update({name.id: node for name in ast.walk(target) if isinstance(name, ast.Name)})
    return found


def decorators(node):
    return {ast.unparse(one).split("(")[0].split(".")[-1] for one in node.decorator_list}


class Library:
    def __init__(self, directory, is_recording):
        self.is_recording = is_recording
        self.trees, self.packages = {}, {}
        for path in (directory / "outrigger").rglob("*.py"):
            parts = path.relative_to(directory).with_suffix("").parts
            module = ".".join(parts).removesuffix(".__init__")
            self.trees[module], self.packages[module] = ast.parse(path.read_text(encoding="utf-8")), parts[:-1]
        self.names = {module: bindings(tree.body) for module, tree in self.trees.items()}

    def resolve(self, module, name):
        """Follows imports and aliases to the module and the statement that define a name; None if the library does not."""
        node = self.names.get(module, {}).get(name)
        if isinstance(node, ast.ImportFrom):
            package = self.packages[module]
            parent = package[: len(package) - node.level + 1] if node.level else ()
            source = ".".join([*parent, *filter(None, [node.module])])
            original = next(alias.name for alias in node.names if (alias.asname or alias.name) == name)
            submodule = f"{source}.{original}"
            return (submodule, self.trees[submodule]) if submodule in self.trees else self.resolve(source, original)
        if isinstance(node, ast.Assign) and isinstance(node.value, ast.Name):
            return self.resolve(module, node.value.id) or (module, node)
        return node and (module, node)

    def exports(self):
        """The public names, each with its module."""
        for module, names in self.names.items():
            if not self.is_recording:
                yield from ((module, name) for name in names)
            elif "__all__" in names:
                for name in [*ast.literal_eval(names["__all__"].value), *names.keys() & {"__version__"}]:
                    yield module, name
                    origin, _ = self.resolve(module, name)
                    if isinstance(self.names[origin].get(name), (ast.ClassDef, *FUNCTIONS)):
                        yield origin, name
            elif module in OPEN_MODULES:
                yield from ((module, name) for name in names if self.resolve(module, name))

    def items(self):
        for module, name in self.exports():
            if is_public(name) and (found := self.resolve(module, name)):
                yield from self.describe(f"{module}.{name}", *found)
        for module, names in self.names.items():
            if "__all__" in names:
                yield from (f"from {module} import *: {name}" for name in ast.literal_eval(names["__all__"].value))
            for node in ast.walk(self.trees[module]):
                if isinstance(node, ast.Call) and ast.unparse(node.func).endswith(("environ.get", "getenv")) and len(node.args) == 2:
                    yield f"environment {self.value(module, node.args[0])} = {self.value(module, node.args[1])}"

    def describe(self, path, module, node):
        yield path
        if isinstance(node, ast.ClassDef):
            yield from self.describe_class(path, module, node)
        elif isinstance(node, FUNCTIONS):
            if not decorators(node) & {"property", "cached_property", "setter"}:
                yield from self.describe_function(path, module, node)
        elif isinstance(getattr(node, "value", None), (ast.List, ast.Set)):
            yield from (f"{path} contains {self.value(module, element)}" for element in node.value.elts)
        elif getattr(node, "value", None) and not isinstance(node.value, ast.Call) and not path.endswith(".__version__"):
            yield f"{path} = {self.value(module, node.value)}"

    def describe_function(self, path, module, node):
        yield from (f"{path}: {kind}" for kind in decorators(node) & {"classmethod", "staticmethod"})
        yield f"{path}: {'async def' if isinstance(node, ast.AsyncFunctionDef) else 'def'}"
        arguments = node.args
        positional = arguments.posonlyargs + arguments.args
        defaults = [None] * (len(positional) - len(arguments.defaults)) + arguments.defaults + arguments.kw_defaults
        defaults = {one.arg: defaults[place] for place, one in enumerate(positional + arguments.kwonlyargs)}
        yield from (f"{path}({name} = {self.value(module, default)})" for name, default in defaults.items() if default)
        yield from (f"{path}(keyword {one.arg})" for one in arguments.args + arguments.kwonlyargs if one.arg not in ("self", "cls"))
        yield from (f"{path}({stars})" for stars, one in [("*", arguments.vararg), ("**", arguments.kwarg)] if one)
        # The shortest and the longest positional call fix the order, and fail for a new required parameter.
        names = [one.arg for one in positional]
        keywords = sorted(f"{one.arg}=" for one in arguments.kwonlyargs if not defaults[one.arg])
        least = len(names) - len(arguments.defaults)
        for count in {least, len(names)} if self.is_recording else range(least, len(names) + 1):
            yield f"{path} accepts ({', '.join(names[:count] + keywords)})"

    def lineage(self, module, node):
        """The class and its ancestors: a module with a definition, or None with a built-in class."""
        yield module, node
        for base in node.bases:
            name = ast.unparse(base).split("[")[0]
            if found := self.resolve(module, name):
                yield from self.lineage(*found)
            elif hasattr(builtins, name):
                yield from ((None, ancestor) for ancestor in getattr(builtins, name).__mro__)

    def describe_class(self, path, module, node):
        lineage = list(self.lineage(module, node))
        if (None, BaseException) in lineage:
            yield from (f"{path} extends {base.name if home else base.__name__}" for home, base in lineage[1:] if base is not object)
        members = {}
        for home, base in reversed([one for one in lineage if one[0]]):
            members.update({name: (home, member) for name, member in bindings(base.body).items()})
            for target in ast.walk(base):
                if isinstance(target, ast.Attribute) and isinstance(target.ctx, ast.Store) and ast.unparse(target.value) == "self":
                    members.setdefault(target.attr, (home, None))
        if "dataclass" in decorators(node):
            fields = [one for _, one in members.values() if isinstance(one, ast.AnnAssign)]
            parameters = [one.target.id + (f"={ast.unparse(one.value)}" if one.value else "") for one in fields]
            members.setdefault("__init__", (module, ast.parse(f"def __init__(self, {', '.join(parameters)}): ...").body[0]))
        for name, (home, member) in members.items():
            if is_public(name):
                yield from self.describe(f"{path}.{name}", home, member)
        abstract = [name for name, (_, one) in members.items() if isinstance(one, FUNCTIONS) and "abstractmethod" in decorators(one)]
        yield f"{path} requires of subclasses: {', '.join(sorted(abstract)) or 'nothing'}"

    def value(self, module, node):
        """The text of an expression, with the library's constants substituted and arithmetic evaluated."""
        if isinstance(node, ast.Name) and (found := self.resolve(module, node.id)) and getattr(found[1], "value", None):
            return self.value(found[0], found[1].value)
        if isinstance(node, ast.Tuple):
            return f"({', '.join(self.value(module, element) for element in node.elts)})"
        if isinstance(node, ast.BinOp):
            operands = [ast.parse(self.value(module, side), mode="eval").body for side in (node.left, node.right)]
            text = ast.unparse(ast.BinOp(operands[0], node.op, operands[1]))
            return repr(eval(text)) if all(isinstance(one, ast.Constant) for one in operands) else text
        return ast.unparse(node)


if __name__ == "__main__":
    print(*sorted(set(Library(Path(sys.argv[1]), "--record" in sys.argv).items())), sep="\n")
