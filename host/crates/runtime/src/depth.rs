//! The depth counter, an instrumentation pass that makes stack overflows deterministic.
//!
//! It ends a recursion at the same call on every replica, long before the native stack runs out. Each core module gets
//! a global with the remaining stack bytes. A function subtracts its estimated frame size on entry, and adds it back on
//! exit. When nothing remains, it calls `TRIP_NAME`, which traps. Functions with a small, fully known call tree are not
//! counted: such a tree is finite, and only one is on the stack at a time.
//!
//! The shadow stack in linear memory usually runs out first. Functions with LLVM's prologue therefore check that their
//! frame fits, because the overflow would otherwise look like any out-of-bounds access.
//!
//! A wrapped body is `prologue block BODY end epilogue`. The block replaces the function's own label, so branches keep
//! their depths and only `return` becomes a branch.

use wasm_encoder::{
    BlockType, CodeSection, ConstExpr, Encode, Function, FunctionSection, GlobalSection,
    GlobalType, Instruction, NameMap, NameSection, TypeSection, ValType,
};
use wasmparser::{BinaryReader, CodeSectionReader, FunctionBody, Operator};

use crate::epoch::Epoch;
use crate::inspect::{FunctionFacts, Inspection, ModuleFacts, ShadowFrame};
use crate::rewrite::{
    appended, encoded, miscounted, push_section, rewrite_modules, rewrite_sections, value_type,
};
use crate::stage::StageError;

/// A call tree that needs no more than this is not counted.
const UNCOUNTED_BYTES: u64 = 64 << 10;

/// The number of instructions in the check of the shadow stack.
const SHADOW_CHECK_LEN: usize = 6;

/// The number of instructions in a wrapped body's epilogue.
const EPILOGUE_LEN: usize = 5;

/// The name of the function that traps when the stack is exhausted. The host recognises a stack overflow by finding
/// this name in the innermost frame.
pub(crate) const TRIP_NAME: &str = "coracle: stack exhausted";

/// Adds the counter to every core module of a validated component.
pub(crate) fn instrument(
    bytes: &[u8],
    inspection: &Inspection,
    epoch: &Epoch,
) -> Result<Vec<u8>, StageError> {
    let modules = inspection.modules.iter();
    let counted: Vec<Vec<bool>> = modules
        .map(|module| counted_functions(module, epoch))
        .collect();
    let is_counted = |module: &Option<usize>| {
        module.is_none_or(|module| {
            counted
                .get(module)
                .is_none_or(|functions| functions.contains(&true))
        })
    };
    // Each instance has a counter of its own, and they may call each other: they share the budget.
    let instances = inspection
        .instances
        .iter()
        .filter(|module| is_counted(module));
    let instances = instances.count() as u64;
    let pass = Pass {
        epoch,
        budget: epoch.stack_bytes / instances.max(1),
    };
    let mut modules = inspection.modules.iter().zip(&counted);
    rewrite_modules(bytes, &mut |module| {
        let (facts, counted) = modules.next().ok_or_else(miscounted)?;
        let pass = ModulePass {
            facts,
            counted,
            pass,
        };
        match counted.contains(&true) {
            true => pass.rewrite(module),
            false => Ok(module.to_vec()),
        }
    })
}

/// Returns the number of instructions added before a function's body, given the total number added to the function.
pub(crate) fn prologue_len(added: usize) -> usize {
    match added {
        ..=SHADOW_CHECK_LEN => added,
        _ => added - EPILOGUE_LEN,
    }
}

/// The parameters that all modules share.
#[derive(Clone, Copy)]
struct Pass<'a> {
    epoch: &'a Epoch,
    /// Bytes that the frames of one instance may use.
    budget: u64,
}

/// Selects the functions to count: those whose call tree is unknown, recursive or large.
fn counted_functions(module: &ModuleFacts, epoch: &Epoch) -> Vec<bool> {
    call_tree_bytes(module, epoch)
        .into_iter()
        .map(|bytes| bytes.is_none_or(|b| b > UNCOUNTED_BYTES))
        .collect()
}

/// Returns the stack size of each function's call tree, or `None` if it has an import, an indirect call or a cycle.
fn call_tree_bytes(module: &ModuleFacts, epoch: &Epoch) -> Vec<Option<u64>> {
    enum State {
        New,
        Open,
        Done(Option<u64>),
    }
    let mut states: Vec<State> = module.functions.iter().map(|_| State::New).collect();
    let callee = |index: u32| {
        index
            .checked_sub(module.imported_functions)
            .map(|i| i as usize)
    };
    for root in 0..module.functions.len() {
        // Use an explicit stack, because a call chain may be as long as the module.
        let mut path = vec![root];
        while let Some(&function) = path.last() {
            let facts = &module.functions[function];
            if matches!(states[function], State::Done(_)) {
                path.pop();
                continue;
            }
            if matches!(states[function], State::New) && !has_unknown_callees(facts, module) {
                states[function] = State::Open;
                let fresh = facts.calls.iter().filter_map(|call| callee(*call));
                path.extend(fresh.filter(|callee| matches!(states[*callee], State::New)));
                continue;
            }
            // All callees are done, except those on the current path, which form a cycle.
            let deepest = facts.calls.iter().try_fold(0, |deepest: u64, call| {
                match callee(*call).map(|callee| &states[callee]) {
                    Some(State::Done(Some(bytes))) => Some(deepest.max(*bytes)),
                    _ => None,
                }
            });
            let known = deepest.filter(|_| !has_unknown_callees(facts, module));
            states[function] =
                State::Done(known.map(|bytes| bytes.saturating_add(frame(facts, module, epoch))));
            path.pop();
        }
    }
    let done = |state| {
        if let State::Done(bytes) = state {
            bytes
        } else {
            None
        }
    };
    states.into_iter().map(done).collect()
}

/// Returns whether the function calls an import or makes an indirect call, so that its call tree is unknown.
fn has_unknown_callees(function: &FunctionFacts, module: &ModuleFacts) -> bool {
    let mut calls = function.calls.iter();
    function.indirect || calls.any(|call| *call < module.imported_functions)
}

/// Returns the bytes that a function subtracts from the counter.
fn frame(function: &FunctionFacts, module: &ModuleFacts, epoch: &Epoch) -> u64 {
    match has_unknown_callees(function, module) {
        true => function.frame + epoch.import_frame,
        false => function.frame,
    }
}

struct ModulePass<'a> {
    facts: &'a ModuleFacts,
    counted: &'a [bool],
    pass: Pass<'a>,
}

impl ModulePass<'_> {
    fn rewrite(&self, bytes: &[u8]) -> Result<Vec<u8>, StageError> {
        const TYPE: u8 = wasm_encoder::SectionId::Type as u8;
        const FUNCTION: u8 = wasm_encoder::SectionId::Function as u8;
        const GLOBAL: u8 = wasm_encoder::SectionId::Global as u8;
        const CODE: u8 = wasm_encoder::SectionId::Code as u8;
        // Sections that come after the globals (tags, 13, come before).
        const SECTIONS_AFTER_GLOBALS: [u8; 6] = [7, 8, 9, 10, 11, 12];
        let mut has_global = false;
        let mut out = rewrite_sections(bytes, |id, data, out| {
            if SECTIONS_AFTER_GLOBALS.contains(&id) && !has_global {
                has_global = true;
                push_section(out, GLOBAL, &appended(&[0], &self.globals())?);
            }
            match id {
                TYPE => push_section(out, id, &appended(data, &self.types())?),
                FUNCTION => push_section(out, id, &appended(data, &self.trip_declaration())?),
                GLOBAL => {
                    has_global = true;
                    push_section(out, id, &appended(data, &self.globals())?);
                }
                CODE => push_section(out, id, &self.code(data)?),
                _ => push_section(out, id, data),
            }
            Ok(())
        })?;
        wasm_encoder::Section::append_to(&self.names(), &mut out);
        Ok(out)
    }

    /// Encodes the added types: the trap function's type, and a block type for each wrapped function with several
    /// results. WebAssembly requires a type index for such a block.
    fn types(&self) -> Vec<u8> {
        let mut types = TypeSection::new();
        types.ty().function([], []);
        for function in self.wrapped_with_many_results() {
            types.ty().function([], self.results(function));
        }
        encoded(&types)
    }

    fn wrapped_with_many_results(&self) -> impl Iterator<Item = &FunctionFacts> {
        let counted = self.facts.functions.iter().zip(self.counted);
        counted
            .filter(|(f, counted)| **counted && self.arity(f) > 1)
            .map(|(f, _)| f)
    }

    fn arity(&self, function: &FunctionFacts) -> usize {
        self.facts.results[function.ty as usize].len()
    }

    fn results(&self, function: &FunctionFacts) -> Vec<ValType> {
        self.facts.results[function.ty as usize]
            .iter()
            .map(|ty| value_type(*ty))
            .collect()
    }

    fn trip_type(&self) -> u32 {
        self.facts.results.len() as u32
    }

    fn trip_index(&self) -> u32 {
        self.facts.imported_functions + self.facts.functions.len() as u32
    }

    fn trip_declaration(&self) -> Vec<u8> {
        let mut functions = FunctionSection::new();
        functions.function(self.trip_type());
        encoded(&functions)
    }

    fn globals(&self) -> Vec<u8> {
        let mut globals = GlobalSection::new();
        let ty = GlobalType {
            val_type: ValType::I32,
            mutable: true,
            shared: false,
        };
        globals.global(ty, &ConstExpr::i32_const(as_i32(self.pass.budget)));
        encoded(&globals)
    }

    fn names(&self) -> NameSection {
        let mut functions = NameMap::new();
        functions.append(self.trip_index(), TRIP_NAME);
        let mut names = NameSection::new();
        names.functions(&functions);
        names
    }

    fn code(&self, data: &[u8]) -> Result<Vec<u8>, StageError> {
        let mut code = CodeSection::new();
        let mut block_type = self.trip_type();
        let bodies = CodeSectionReader::new(BinaryReader::new(data, 0))?;
        for (body, (facts, counted)) in bodies
            .into_iter()
            .zip(self.facts.functions.iter().zip(self.counted))
        {
            let body = body?;
            if !counted {
                match facts.shadow {
                    Some(shadow) => code.raw(&self.with_shadow_check(data, &body, shadow)?),
                    None => code.raw(&data[body.range()]),
                };
                continue;
            }
            let block = match self.results(facts)[..] {
                [] => BlockType::Empty,
                [result] => BlockType::Result(result),
                _ => {
                    block_type += 1;
                    BlockType::FunctionType(block_type)
                }
            };
            code.raw(&self.with_depth_counter(data, &body, facts, block)?);
        }
        let mut trip = Function::new([]);
        trip.instruction(&Instruction::Unreachable)
            .instruction(&Instruction::End);
        code.function(&trip);
        Ok(encoded(&code))
    }

    /// Prepends a check that the function's frame fits on the shadow stack.
    fn with_shadow_check(
        &self,
        data: &[u8],
        body: &FunctionBody<'_>,
        shadow: ShadowFrame,
    ) -> Result<Vec<u8>, StageError> {
        let start = body.get_operators_reader()?.original_position();
        let mut out = data[body.range().start..start].to_vec();
        self.shadow_check(shadow, &mut out);
        out.extend(&data[start..body.range().end]);
        Ok(out)
    }

    fn shadow_check(&self, shadow: ShadowFrame, out: &mut Vec<u8>) {
        let check: [_; SHADOW_CHECK_LEN] = [
            Instruction::GlobalGet(shadow.pointer),
            Instruction::I32Const(shadow.bytes),
            Instruction::I32LtU,
            Instruction::If(BlockType::Empty),
            Instruction::Call(self.trip_index()),
            Instruction::End,
        ];
        for instruction in check {
            instruction.encode(out);
        }
    }

    /// Wraps a function's body in code that subtracts its frame from the counter and adds it back afterwards.
    fn with_depth_counter(
        &self,
        data: &[u8],
        body: &FunctionBody<'_>,
        facts: &FunctionFacts,
        block: BlockType,
    ) -> Result<Vec<u8>, StageError> {
        let frame = as_i32(frame(facts, self.facts, self.pass.epoch));
        let counter_global = self.facts.globals;
        let mut operators = body.get_operators_reader()?;
        let mut copied = operators.original_position();
        let mut out = data[body.range().start..copied].to_vec();
        if let Some(shadow) = facts.shadow {
            self.shadow_check(shadow, &mut out);
        }
        for instruction in [
            Instruction::GlobalGet(counter_global),
            Instruction::I32Const(frame),
            Instruction::I32Sub,
            Instruction::GlobalSet(counter_global),
            Instruction::GlobalGet(counter_global),
            Instruction::I32Const(0),
            Instruction::I32LtS,
            Instruction::If(BlockType::Empty),
            Instruction::Call(self.trip_index()),
            Instruction::End,
            Instruction::Block(block),
        ] {
            instruction.encode(&mut out);
        }
        let mut nesting = 0u32;
        while !operators.eof() {
            let (operator, offset) = operators.read_with_offset()?;
            match operator {
                Operator::Block { .. } | Operator::Loop { .. } | Operator::If { .. } => {
                    nesting += 1;
                }
                Operator::End => nesting = nesting.saturating_sub(1),
                Operator::Return => {
                    out.extend(&data[copied..offset]);
                    Instruction::Br(nesting).encode(&mut out);
                    copied = operators.original_position();
                }
                _ => {}
            }
        }
        // The body's own `end` now closes the block.
        out.extend(&data[copied..body.range().end]);
        let epilogue: [_; EPILOGUE_LEN] = [
            Instruction::GlobalGet(counter_global),
            Instruction::I32Const(frame),
            Instruction::I32Add,
            Instruction::GlobalSet(counter_global),
            Instruction::End,
        ];
        for instruction in epilogue {
            instruction.encode(&mut out);
        }
        Ok(out)
    }
}

fn as_i32(bytes: u64) -> i32 {
    i32::try_from(bytes).unwrap_or(i32::MAX)
}
