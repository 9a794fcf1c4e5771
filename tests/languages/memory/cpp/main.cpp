// Passes data through each host function. tests/memory.rs describes the methods.

#include "coracle_store.hpp"

#include <wasi/api.h>

namespace store = coracle::store;

struct Step {
    std::string operation;
    std::uint32_t key, size;
};

struct Text {
    std::string text;
};

struct Callback {
    std::uint32_t key;
    coracle::MessageAnswer answer = {};
};

void* volatile leaked;

struct Pipe {
    std::string kept;

    coracle::Result perform(const Step& step) {
        auto& operation = step.operation;
        std::string key = std::to_string(step.key), text(step.size, 'x');
        if (operation == "put") store::put("rows", key, 1, text);
        else if (operation == "remove") store::remove("rows", key);
        else if (operation == "clear") store::clear("rows");
        else if (operation == "emit") coracle::emit("topic/" + key, text);
        else if (operation == "set_timer") coracle::after<&Pipe::echo>(1, {text});
        else if (operation == "cancel_timer") coracle::cancel<&Pipe::echo>({text});
        else if (operation == "send") coracle::send_then<&Pipe::answered>("link", "echo", Text{text}, {step.key});
        else if (operation == "log") coracle::log(coracle::Level::info, text);
        else if (operation == "print") std::puts(text.c_str());
        else if (operation == "keep") kept = text;
        else if (operation == "leak") leaked = std::malloc(16);
        else return inspect(step);
        return step.size;
    }

    coracle::Result inspect(const Step& step) const {
        auto& operation = step.operation;
        std::string key = std::to_string(step.key), text(step.size, 'x');
        if (operation == "get") return store::get("rows", key)->value.size();
        if (operation == "scan") return store::scan("rows", {.start = key}, 1)[0].value.size();
        if (operation == "tables") return step.size * store::tables().size();
        if (operation == "miss" && !store::get("rows", key)) return step.size + store::count("rows");
        if (operation == "random" && std::rand() >= 0) {
            assert(!__wasi_random_get(reinterpret_cast<std::uint8_t*>(text.data()), text.size()));
            return text.size();
        }
        if (operation == "config") return coracle::config("text")->size();
        if (operation == "caller") return coracle::caller()->size();
        return std::unexpected(text);
    }

    std::string echo(const Text& given) { return given.text; }

    std::string show(const Text& given) const { return given.text; }

    coracle::Result reject(const Text& given) { return std::unexpected(given.text); }

    void answered(const Callback& given) { coracle::emit("answered", given.answer.body); }
};

CORACLE_METHODS(Pipe,
    command<&Pipe::perform>(), command<&Pipe::echo>(), command<&Pipe::reject>(),
    query<&Pipe::inspect>(), query<&Pipe::show>(), timer<&Pipe::answered>())
