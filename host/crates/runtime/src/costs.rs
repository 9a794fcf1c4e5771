//! The fuel costs of instructions from epoch 2 on, chosen so that fuel approximates time.
//!
//! Most instructions cost 1, and the `kv` plugin runs about ten of them per nanosecond. Slower instructions cost more,
//! so that no sequence takes more than ten times as long per unit of fuel. `coracle-bench --dearest` searches for the
//! worst sequence.
//!
//! Cache misses cannot be priced: a load that misses all caches is a hundred times slower, and is unpredictable. Such a
//! guest runs slower than its fuel suggests. It still gets only its share of the CPU, so it delays only itself.
//!
//! An engine *epoch* is a numbered, immutable set of rules for running plugins, under which old logs replay
//! identically. *Fuel* is a deterministic measure of the instructions that a plugin executes.

use wasmtime::OperatorCost;

/// A jump.
const JUMP: u8 = 2;
/// A loop header, which checks the remaining fuel in each iteration.
const LOOP: u8 = 6;
/// A call, including its return.
const CALL: u8 = 8;
/// A call through a table, whose entry has to be checked.
const CALL_INDIRECT: u8 = 16;
/// Rounding a float to an integer value.
const ROUNDING: u8 = 10;
/// An integer division or remainder.
const DIVISION: u8 = 16;
/// A float operation that may meet subnormal values. They are unpredictable, and a hundred times slower on some CPUs.
const SMALL_FLOAT: u8 = 40;
/// An instruction that calls into the engine.
const ENGINE: u8 = 40;
/// An instruction that consults the resource limiter.
const GROWTH: u8 = 160;

/// The costs of epoch 2. Replicas agree only if they never change.
pub(crate) const fn fair() -> OperatorCost {
    let mut cost = OperatorCost::new();
    cost.Loop = LOOP;
    cost.Br = JUMP;
    cost.BrIf = JUMP;
    cost.BrTable = JUMP;
    cost.Call = CALL;
    cost.CallIndirect = CALL_INDIRECT;
    cost.I32DivS = DIVISION;
    cost.I32DivU = DIVISION;
    cost.I32RemS = DIVISION;
    cost.I32RemU = DIVISION;
    cost.I64DivS = DIVISION;
    cost.I64DivU = DIVISION;
    cost.I64RemS = DIVISION;
    cost.I64RemU = DIVISION;
    cost.F32Mul = SMALL_FLOAT;
    cost.F64Mul = SMALL_FLOAT;
    cost.F32Div = SMALL_FLOAT;
    cost.F64Div = SMALL_FLOAT;
    cost.F32DemoteF64 = SMALL_FLOAT;
    cost.F64PromoteF32 = SMALL_FLOAT;
    cost.F32Ceil = ROUNDING;
    cost.F32Floor = ROUNDING;
    cost.F32Trunc = ROUNDING;
    cost.F32Nearest = ROUNDING;
    cost.F64Ceil = ROUNDING;
    cost.F64Floor = ROUNDING;
    cost.F64Trunc = ROUNDING;
    cost.F64Nearest = ROUNDING;
    cost.F32Sqrt = SMALL_FLOAT;
    cost.F64Sqrt = SMALL_FLOAT;
    cost.RefFunc = u8::MAX;
    cost.MemoryInit = ENGINE;
    cost.MemoryCopy = ENGINE;
    cost.MemoryFill = ENGINE;
    cost.DataDrop = ENGINE;
    cost.TableInit = ENGINE;
    cost.TableCopy = ENGINE;
    cost.TableFill = ENGINE;
    cost.ElemDrop = ENGINE;
    cost.MemoryGrow = GROWTH;
    cost.TableGrow = GROWTH;
    cost.variable.memory_grow_per_page = u8::MAX;
    cost
}
