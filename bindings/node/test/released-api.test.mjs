// Every released export, member, option and type remains. Additions pass.
//
// If this fails, restore the API. To pin a release, build it and run this file with the argument `--record`.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";

import * as imported from "leasehold";
import ts from "typescript";

const require = createRequire(import.meta.url);
const PINS = new URL("released-api.txt", import.meta.url);
const TYPES = join(require.resolve("leasehold/package.json"), "..", require("leasehold/package.json").types);
const FORMAT = ts.TypeFormatFlags.NoTruncation | ts.TypeFormatFlags.UseAliasDefinedOutsideCurrentScope;
const REQUIRED = " is required";
/** The interfaces that programs implement, and that a new required member therefore breaks. */
const INPUT = /^(\w*Options|Logger|Adapter)\./;

function* runtimeFacts() {
  const entries = { require: require("leasehold"), import: imported, default: imported.default };
  for (const [how, exports] of Object.entries(entries)) {
    for (const [name, value] of Object.entries(exports)) {
      if (typeof value === "function") {
        yield `${name} is a value, by ${how}`;
        for (let base = Object.getPrototypeOf(value); base.name; base = Object.getPrototypeOf(base)) {
          yield `${name} is an instance of ${base.name}`;
        }
      }
    }
  }
}

/** Describes the package's declarations as the compiler understands them. */
class Declarations {
  #program = ts.createProgram([TYPES], {
    strict: true,
    exactOptionalPropertyTypes: true,
    lib: ["lib.es2022.d.ts"],
    types: ["node"],
    typeRoots: [join(require.resolve("@types/node/package.json"), "../..")],
    module: ts.ModuleKind.Node16,
  });
  #checker = this.#program.getTypeChecker();

  *facts() {
    const module = this.#checker.getSymbolAtLocation(this.#program.getSourceFile(TYPES));
    for (const exported of this.#checker.getExportsOfModule(module)) {
      const isAlias = exported.flags & ts.SymbolFlags.Alias;
      yield* this.#export(exported.name, isAlias ? this.#checker.getAliasedSymbol(exported) : exported);
    }
  }

  *#export(name, symbol) {
    if (symbol.flags & ts.SymbolFlags.Function) {
      yield* this.#calls(name, this.#checker.getTypeOfSymbol(symbol));
      return;
    }
    const type = this.#checker.getDeclaredTypeOfSymbol(symbol);
    yield `${name}${this.#typeParameters(symbol.declarations[0])} is a type`;
    if (symbol.flags & ts.SymbolFlags.TypeAlias) {
      yield* this.#alternatives(name, type, ts.TypeFormatFlags.InTypeAlias);
      return;
    }
    for (const member of type.getProperties().filter((it) => this.#isOwnAndPublic(it))) {
      yield* this.#member(`${name}.${this.#checker.symbolToString(member)}`, member);
    }
  }

  *#member(path, member) {
    const type = this.#checker.getTypeOfSymbol(member);
    yield member.flags & ts.SymbolFlags.Optional ? `${path} is optional` : `${path}${REQUIRED}`;
    if (member.flags & ts.SymbolFlags.Method) {
      yield* this.#calls(path, type.getNonNullableType());
    } else if (INPUT.test(path)) {
      yield* this.#alternatives(path, type);
    } else {
      yield* this.#result(path, type);
    }
  }

  /** A result may gain a word, such as a new reason. Any other new alternative breaks its readers. */
  *#result(path, type) {
    if (type.isUnion() || type.flags & ts.TypeFlags.Literal) {
      yield* this.#alternatives(path, type);
    }
    const kinds = this.#split(type).map((it) => this.#text(this.#checker.getBaseTypeOfLiteralType(it)));
    yield `${path} is only ${[...new Set(kinds)].sort().join(" | ")}`;
  }

  *#alternatives(path, type, flags = 0) {
    for (const alternative of this.#split(type)) {
      yield `${path} may be ${this.#text(alternative, type.isUnion() ? 0 : flags)}`;
    }
  }

  /** One fact for each number of arguments, so that an optional parameter can be added. Their names do not matter. */
  *#calls(path, type) {
    for (const signature of type.getCallSignatures()) {
      const { parameters } = signature.declaration;
      const types = parameters.map((it) => {
        return (it.dotDotDotToken ? "..." : "") + this.#text(this.#checker.getTypeFromTypeNode(it.type));
      });
      const required = parameters.filter((it) => !it.questionToken && !it.dotDotDotToken).length;
      const start = path + this.#typeParameters(signature.declaration);
      for (let count = required; count <= types.length; count++) {
        yield `${start}(${types.slice(0, count).join(", ")}) returns ${this.#text(signature.getReturnType())}`;
      }
    }
  }

  #isOwnAndPublic(member) {
    const [declaration] = member.declarations;
    return (
      !this.#program.isSourceFileDefaultLibrary(declaration.getSourceFile()) &&
      !ts.isPrivateIdentifier(declaration.name) &&
      !(ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.NonPublicAccessibilityModifier)
    );
  }

  #typeParameters({ typeParameters }) {
    return typeParameters ? `<${typeParameters.map((it) => it.getText()).join(", ")}>` : "";
  }

  #split(type) {
    return type.isUnion() ? type.types : [type];
  }

  #text(type, flags = 0) {
    return this.#checker.typeToString(type, undefined, FORMAT | flags);
  }
}

const released = readFileSync(PINS, "utf8").split("\n").filter(Boolean);
const current = new Set([...runtimeFacts(), ...new Declarations().facts()]);
const isRequiredInput = (fact) => INPUT.test(fact) && fact.endsWith(REQUIRED);

if (process.argv.includes("--record")) {
  const kept = released.filter((fact) => !isRequiredInput(fact));
  writeFileSync(PINS, [...new Set([...kept, ...current])].sort().join("\n") + "\n");
} else {
  test("the released API remains", () => {
    assert.ok(released.length > 0);
    assert.deepEqual(released.filter((fact) => !current.has(fact) && !isRequiredInput(fact)), []);
  });

  test("released options, loggers and adapters require no new member", () => {
    const types = released.filter((fact) => fact.endsWith(" is a type")).map((fact) => fact.split(/[ <]/)[0]);
    const isReleased = (fact) => types.includes(fact.split(".")[0]);
    const required = [...current].filter((fact) => isRequiredInput(fact) && isReleased(fact));
    assert.deepEqual(required.filter((fact) => !released.includes(fact)), []);
  });
}
