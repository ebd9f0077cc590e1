import assert from "node:assert/strict";
import test from "node:test";
import { withServer } from "refjs-test";

test("the body gets the context", withServer((server, t) => assert.equal(t.name, "the body gets the context")));
