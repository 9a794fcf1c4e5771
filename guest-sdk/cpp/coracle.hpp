// The C++ SDK of Coracle. Include it in one file, before other headers. CORACLE(Counter) defines a state machine from a
// struct with the functions `apply` and `query`:
//
//     coracle::Result apply(std::int64_t add);
//
// Each function takes nothing, bytes as std::span<const std::byte>, or a type that maps to JSON: numbers, bool,
// std::string, std::optional, lists, std::map with string keys, and structs of these. It returns one of those types, or
// a std::unexpected string to refuse the command. A refusal undoes the changes of the command.
//
// The struct's fields are the state. Snapshots store them as JSON by name, unless the struct defines `void
// snapshot(std::ostream&)` and `void restore(std::istream&)`. To migrate a saved state that does not match the fields,
// define a nested struct `Former` and `void migrate(Former)`.
// `static constexpr auto version = "1.0.0";` sets the plugin's display version.
//
// A machine with named methods, timers and events lists them instead of having `apply` and `query`:
//
//     CORACLE_METHODS(Reminder, command<&Reminder::remind>(), timer<&Reminder::ring>(), query<&Reminder::count>())
//
// A method takes either nothing or a struct of arguments, whose std::optional fields the caller may omit. Its result is
// JSON.
//
// Output goes to the log of the node. std::chrono::system_clock, std::random_device and std::rand are the same on all
// replicas.
#pragma once
#pragma clang system_header

// Make out-of-bounds indexes and failed assertions trap, even in optimised builds.
#undef _LIBCPP_HARDENING_MODE
#define _LIBCPP_HARDENING_MODE _LIBCPP_HARDENING_MODE_FAST
#undef _LIBCPP_ASSERTION_SEMANTIC_DEFAULT
#define _LIBCPP_ASSERTION_SEMANTIC_DEFAULT _LIBCPP_ASSERTION_SEMANTIC_ENFORCE
#undef NDEBUG

// The C library's abort logs nothing and cannot be overridden directly, so redirect it to another symbol.
extern "C" [[noreturn]] void abort() __asm__("coracle_abort");

// The undefined-behaviour checks below apply to the plugin's code, but not to the SDK.
#pragma clang attribute push(__attribute__((no_sanitize("undefined"))), apply_to = function)

#include <algorithm>
#include <array>
#include <cassert>
#include <charconv>
#include <clocale>
#include <cmath>
#include <cstdarg>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <expected>
#include <limits>
#include <map>
#include <optional>
#include <ranges>
#include <span>
#include <sstream>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <utility>
#include <vector>

#define CORACLE(Machine) \
    constinit const coracle::Functions coracle::functions = coracle::functions_of<Machine>(#Machine); \
    std::optional<std::string> coracle::caller() { return coracle::plain_caller(); }

// The host detects the kind of machine from the plugin's imports. Only these macros reference the functions that are
// specific to one kind, so the linker drops the imports of the other kind.
#define CORACLE_METHODS(Machine, ...) \
    constexpr auto coracle_methods = [] { \
        using namespace coracle::declarations; \
        return coracle::methods_of<Machine>(__VA_ARGS__); \
    }(); \
    constinit const coracle::Functions coracle::functions = coracle::functions_of<Machine>(#Machine, coracle_methods); \
    std::optional<std::string> coracle::caller() { return coracle::method_caller(); }

namespace coracle {

// The reply to a command or query: JSON or raw bytes. Strings are not quoted, and {} is null.
struct Answer {
    std::string text = "null";
    // Whether `text` is a string, which is quoted when used as a method result or as event data.
    bool is_text = false;
    Answer() = default;
    template <class T> Answer(const T& value);
};
using Result = std::expected<Answer, std::string>;

// Returns the log index of the current command. The index never decreases, but commands in one batch share it.
std::uint64_t index();

// Returns a configuration value that was set when the fsm was created.
std::optional<std::string> config(std::string_view key);

// Returns the name of the caller's access token. A machine without named methods that uses this function receives its
// commands one at a time, which is slower.
std::optional<std::string> caller();

enum class Level { trace, debug, info, warn, error };
void log(Level level, std::string_view text);

struct Options {
    std::string_view doc = "";
};

enum class Kind { command, query, timer };
template <auto function> struct Declaration {
    Kind kind;
    Options options;
};

// These functions declare methods. Clients can call commands and queries. Timers can call commands and timer methods.
// Coracle itself schedules the timer methods on_start and on_members.
namespace declarations {
template <auto function> constexpr Declaration<function> command(Options options = {}) { return {Kind::command, options}; }
template <auto function> constexpr Declaration<function> query(Options options = {}) { return {Kind::query, options}; }
template <auto function> constexpr Declaration<function> timer(Options options = {}) { return {Kind::timer, options}; }
} // namespace declarations

// The arguments of on_members: the ids of the nodes that host the fsm, as of the log index `index`.
struct Members {
    std::uint64_t index;
    std::vector<std::uint64_t> voters, learners, witnesses;
};

struct NoArguments {};
template <class M, class R> NoArguments arguments_of(R (M::*)());
template <class M, class R> NoArguments arguments_of(R (M::*)() const);
template <class M, class R, class A> std::remove_cvref_t<A> arguments_of(R (M::*)(A));
template <class M, class R, class A> std::remove_cvref_t<A> arguments_of(R (M::*)(A) const);
template <auto function> using Arguments = decltype(arguments_of(function));

// These functions emit an event, or set or cancel a timer. Only commands and timer methods may call them, and they take
// effect only if the method succeeds. Each call adds a timer, and `cancel` removes all timers with the given method
// and arguments. To reschedule a timer, cancel it first.
// Example: after<&Reminder::ring>(60, {"tea"}). Absolute times are nanoseconds since the Unix epoch.
void emit(std::string_view topic, const Answer& data = {});
template <auto function> void after(double seconds, const Arguments<function>& arguments = {});
template <auto function> void at(std::uint64_t time, const Arguments<function>& arguments = {});
template <auto function> void cancel(const Arguments<function>& arguments = {});

// The answer to a message. `outcome` is "ok", "refused", "failed" or "unknown". `result` is the JSON that a receiving
// fsm returned. `status` and `body` are a webhook's HTTP response.
struct MessageAnswer {
    std::string link, id, outcome, result, reason, body;
    int status = 0;
    bool truncated = false;
    bool operator==(const MessageAnswer&) const = default;
};

// These functions send a message that calls a method of the linked fsm or webhook, if the current command succeeds. The
// callback is a timer method. The `then` variant calls it for every answer, and the `bounced` variant only for answers
// that are not ok. `arguments` is a struct or a map. The callback's arguments need a field `MessageAnswer answer`,
// which the host fills in.
template <class T = NoArguments> void send(std::string_view link, std::string_view method, const T& arguments = {});
template <auto callback, class T = NoArguments>
void send_then(std::string_view link, std::string_view method, const T& arguments = {}, const Arguments<callback>& kept = {});
template <auto callback, class T = NoArguments>
void send_bounced(std::string_view link, std::string_view method, const T& arguments = {}, const Arguments<callback>& kept = {});

// Returns the scheduled time of the running timer, or 0 in a client's call.
std::uint64_t due();

// Return this value from a method to report "not yet". A waiting client retries after the next event on the topic.
std::unexpected<std::string> wait(std::string topic);

// Implementation details follow.

// Bindings for wit/coracle-fsm.wit, in the canonical ABI of the component model.

struct Bytes {
    const char* at;
    std::size_t size;

    // Copies the bytes into a string and frees them. The plugin owns memory that the host passes in.
    std::string take() const {
        std::string text(at, size);
        std::free(const_cast<char*>(at));
        return text;
    }
};

struct Option {
    bool is;
    Bytes value;
};

#define CORACLE_IMPORT(interface, name) \
    [[clang::import_module("coracle:fsm/" interface "@0.1.0"), clang::import_name(name)]]
CORACLE_IMPORT("environment", "index") std::uint64_t index();
CORACLE_IMPORT("environment", "random") void host_random(std::size_t size, Bytes* bytes);
CORACLE_IMPORT("environment", "config") void host_config(const char* key, std::size_t size, Option* value);
CORACLE_IMPORT("caller", "client") void host_client(Option* name);
CORACLE_IMPORT("environment", "time") std::uint64_t host_time();
CORACLE_IMPORT("methods", "declare") void host_declare(const char* schema, std::size_t size);
CORACLE_IMPORT("methods", "due") std::uint64_t host_due();
CORACLE_IMPORT("methods", "client") void host_client_at(std::uint32_t position, Option* name);
CORACLE_IMPORT("version5", "enable") void host_enable_version5();
CORACLE_IMPORT("log", "write") void host_log(Level level, const char* text, std::size_t size);
CORACLE_IMPORT("state", "[method]sink.write") void host_write(std::uint32_t sink, const char* chunk, std::size_t size);
CORACLE_IMPORT("state", "[method]source.read") void host_read(std::uint32_t source, std::size_t max, Bytes* chunk);

[[clang::export_name("cabi_realloc")]] inline void* host_alloc(void*, std::size_t, std::size_t, std::size_t size) {
    void* at = std::malloc(size);
    if (!at) __builtin_trap();
    return at;
}

inline std::optional<std::string> config(std::string_view key) {
    Option value;
    host_config(key.data(), key.size(), &value);
    return value.is ? std::optional(value.value.take()) : std::nullopt;
}

inline std::optional<std::string> plain_caller() {
    Option name;
    host_client(&name);
    return name.is ? std::optional(name.value.take()) : std::nullopt;
}

// The former name of `caller`.
inline std::optional<std::string> client() { return caller(); }

inline void log(Level level, std::string_view text) {
    host_log(level, text.data(), text.size());
}

// Logs a bug and traps. The host then undoes the changes of the call.
[[noreturn]] inline void panic(const char* file, int line, std::string_view what) {
    log(Level::error, std::string(file) + ":" + std::to_string(line) + ": " + std::string(what));
    __builtin_trap();
}

struct Place {
    const char* file;
    int line;
};

extern "C" {

void __assert_fail(const char* condition, const char* file, int line, const char*) {
    panic(file, line, std::string("assert(") + condition + ") failed");
}

void abort() {
    log(Level::error, "abort()");
    __builtin_trap();
}

// Handlers for zig c++ -fsanitize=signed-integer-overflow,integer-divide-by-zero,shift,array-bounds,null
#define CORACLE_CHECK(check, what, ...) \
    void __ubsan_handle_##check(const Place* place, __VA_ARGS__) { panic(place->file, place->line, what); }
CORACLE_CHECK(add_overflow, "integer overflow in addition", int, int)
CORACLE_CHECK(sub_overflow, "integer overflow in subtraction", int, int)
CORACLE_CHECK(mul_overflow, "integer overflow in multiplication", int, int)
CORACLE_CHECK(negate_overflow, "integer overflow in negation", int)
CORACLE_CHECK(divrem_overflow, "division by zero", int, int)
CORACLE_CHECK(shift_out_of_bounds, "shift count out of range", int, int)
CORACLE_CHECK(out_of_bounds, "the index is out of bounds", int)
CORACLE_CHECK(type_mismatch_v1, "the pointer is null", int)

// Replaces the C library's generator, whose state would persist between commands without being saved in snapshots.
int rand() {
    Bytes bytes;
    int number;
    host_random(sizeof number, &bytes);
    std::memcpy(&number, bytes.take().data(), sizeof number);
    return number & RAND_MAX;
}

} // extern "C"

} // namespace coracle

// libc++ calls this function instead of throwing an exception, and when an index is out of bounds.
void std::__libcpp_verbose_abort(const char* format, ...) noexcept {
    char text[1024];
    std::va_list arguments;
    va_start(arguments, format);
    std::vsnprintf(text, sizeof text, format, arguments);
    coracle::log(coracle::Level::error, text);
    __builtin_trap();
}

namespace coracle {

// JSON support. A field's name is extracted from the signature of a template instantiated with a pointer to that field.

template <class T> extern const T example;
template <auto field> consteval std::string_view name_of() {
    std::string_view text = __PRETTY_FUNCTION__; // It ends in [field = &example.total].
    return text.substr(text.rfind('.') + 1, text.size() - text.rfind('.') - 2);
}
template <class T> constexpr auto names = [] consteval {
    auto& [... field] = example<T>;
    return std::array<std::string_view, sizeof...(field)>{name_of<&field>()...};
}();

template <class T> concept Text = std::convertible_to<const T&, std::string_view>;
template <class T> concept Optional = requires(T value) { value.has_value(); };
template <class T> concept Map = requires { typename T::mapped_type; };
template <class T> concept List = std::ranges::range<T> && !Map<T>;
template <class T> constexpr bool known = Map<T> ? requires { typename T::key_compare; } : std::is_aggregate_v<T>;

// The handle of the snapshot being written, or zero. The snapshot is sent to the host in chunks.
inline std::uint32_t sink = 0;

inline void flush(std::string& text, std::size_t least = 65536) {
    if (!sink || text.size() < least) return;
    for (std::size_t at = 0; at < text.size(); at += 1 << 20) {
        host_write(sink, &text[at], std::min<std::size_t>(text.size() - at, 1 << 20));
    }
    text.clear();
}

// Returns whether a character needs no escaping in a JSON string.
inline bool is_plain(char c) {
    return static_cast<unsigned char>(c) >= ' ' && c != '"' && c != '\\';
}

// The path of the value that could not be written or read, such as `.jobs[3]`. Each level prepends its segment.
inline std::string path;

// The path of a saved field that this build lacks, innermost segment first. List items have no name.
inline std::vector<std::optional<std::string>> unknown_field;

inline bool within(std::string_view name) {
    if (!unknown_field.empty()) unknown_field.emplace_back(name);
    path = "." + std::string(name) + path;
    return false;
}

inline bool within(std::size_t index) {
    if (!unknown_field.empty()) unknown_field.emplace_back();
    path = "[" + std::to_string(index) + "]" + path;
    return false;
}

// Formats the error path for a message, and clears it.
inline std::string place() {
    std::string segments = std::exchange(path, "");
    return segments.empty() ? "" : " at `" + segments.substr(segments[0] == '.') + "`";
}

// Appends `value` as JSON. Returns false if a snapshot could not restore the value exactly.
template <class T> bool write(std::string& json, const T& value) {
    if constexpr (std::same_as<T, bool>) {
        json += value ? "true" : "false";
    } else if constexpr (std::is_arithmetic_v<T>) {
        if constexpr (std::floating_point<T>) {
            if (!std::isfinite(value)) return write(json, std::isnan(value) ? "NaN" : value > 0 ? "Infinity" : "-Infinity");
        }
        char digits[64];
        json.append(digits, std::to_chars(digits, std::end(digits), value).ptr);
    } else if constexpr (Text<T>) {
        json += '"';
        std::string_view rest = value;
        while (true) {
            auto special = std::ranges::find_if_not(rest, is_plain);
            json.append(rest.begin(), special);
            if (special == rest.end()) break;
            if (auto found = std::string_view("\"\\\b\f\n\r\t").find(*special); found != std::string::npos) {
                json += {'\\', "\"\\bfnrt"[found]};
            } else {
                json += {'\\', 'u', '0', '0', "01"[*special >> 4], "0123456789abcdef"[*special & 15]};
            }
            rest = {special + 1, rest.end()};
        }
        json += '"';
    } else if constexpr (Optional<T>) {
        if constexpr (Optional<decltype(*value)>) {
            if (sink && value && !*value) return false;
        }
        if (value) return write(json, *value);
        json += "null";
    } else if constexpr (List<T>) {
        char before = '[';
        std::size_t index = 0;
        for (auto& item : value) {
            json += std::exchange(before, ',');
            if (!write(json, item)) return within(index);
            index++;
            flush(json);
        }
        json += before == '[' ? "[]" : "]";
    } else {
        static_assert(known<T>, "this type has no deterministic JSON encoding: use simple structs and std::map");
        char before = '{';
        auto member = [&](std::string_view name, auto& item) {
            json += std::exchange(before, ',');
            write(json, name);
            json += ':';
            if (!write(json, item)) return within(name);
            flush(json);
            return true;
        };
        if constexpr (Map<T>) {
            for (auto& [key, item] : value) if (!member(key, item)) return false;
        } else {
            auto& [... field] = value;
            auto name = names<T>.begin();
            if (!(member(*name++, field) && ...)) return false;
        }
        json += before == '{' ? "{}" : "}";
    }
    return true;
}

template <class T> Answer::Answer(const T& value) {
    if constexpr (std::convertible_to<const T&, std::span<const std::byte>>) {
        std::span<const std::byte> bytes = value;
        text.assign(reinterpret_cast<const char*>(bytes.data()), bytes.size());
        is_text = true;
    } else if constexpr (Text<T>) {
        text = value;
        is_text = true;
    } else if constexpr (Optional<T>) {
        if (value) *this = Answer(*value);
    } else {
        text.clear();
        write(text, value);
        // NaN and the infinities are encoded as strings.
        is_text = text.starts_with('"');
        if (is_text) text = text.substr(1, text.size() - 2);
    }
}

// Returns whether a parsed float represents `digits` without loss. Fractions may be rounded, except that a 64-bit value
// in a saved state must not lose precision in a narrower type.
template <std::floating_point T> bool is_exact(T value, std::string_view digits, bool is_state) {
    if (digits.size() <= std::numeric_limits<T>::digits10) return true;
    char own[320];
    auto printed = [&](auto... how) { return std::string_view(own, std::to_chars(own, std::end(own), value, how...).ptr); };
    auto widened = [](std::string_view text) {
        double wide = 0;
        std::from_chars(text.begin(), text.end(), wide);
        return wide;
    };
    if (digits.find_first_of(".eE") != digits.npos) {
        return !is_state || !std::same_as<T, float> || printed() == digits || widened(digits) == value ||
               widened(digits) == widened(printed());
    }
    if (printed(std::chars_format::fixed, 0) == digits) return true;
    // Other SDKs write the shortest digits that round-trip, padded with zeros.
    std::string shortest(printed(std::chars_format::scientific));
    std::erase(shortest, '.');
    return is_state && shortest.substr(0, shortest.find('e')) == digits.substr(0, digits.find_last_not_of('0') + 1);
}

struct Reader {
    std::string_view rest;
    bool is_state = false;
    std::string wanted = ""; // What the parser expected at the first error.

    bool fail(std::string what) {
        if (wanted.empty()) wanted = std::move(what);
        return false;
    }

    bool take(std::string_view token) {
        auto space = [](char c) { return c == ' ' || c == '\n' || c == '\r' || c == '\t'; };
        while (!rest.empty() && space(rest[0])) rest.remove_prefix(1);
        if (!rest.starts_with(token)) return false;
        rest.remove_prefix(token.size());
        return true;
    }

    template <class T> bool read_all(T& value) {
        return read(value) && (take(""), rest.empty() || fail("nothing more"));
    }

    template <class T> bool read(T& value) {
        if constexpr (std::same_as<T, bool>) {
            value = take("true");
            return value || take("false") || fail("true or false");
        } else if constexpr (std::is_arithmetic_v<T>) {
            take("");
            if constexpr (std::floating_point<T>) {
                if (rest.starts_with('"')) return read_infinite(value) || fail("a number");
            }
            // Reject forms that from_chars accepts but JSON does not, such as 007, .5 and inf.
            auto digits = rest.substr(rest.starts_with('-'), 2);
            bool octal = digits.size() == 2 && digits[0] == '0' && std::isdigit(digits[1]);
            bool json = !digits.empty() && std::isdigit(digits[0]) && !octal;
            auto [end, error] = std::from_chars(rest.begin(), rest.end(), value);
            if constexpr (std::floating_point<T>) {
                bool is_read = json && error == std::errc();
                if (is_read && !is_exact(value, {rest.begin(), end}, is_state)) return fail("a number that its type holds exactly");
            }
            rest = {end, rest.end()};
            bool cut = std::integral<T> && (rest.starts_with('.') || rest.starts_with('e') || rest.starts_with('E'));
            return (json && !cut && error == std::errc()) || fail(std::integral<T> ? "a whole number" : "a number");
        } else if constexpr (std::same_as<T, std::string>) {
            return read_text(value) || fail("a text");
        } else if constexpr (Optional<T>) {
            value.reset();
            return take("null") || read(value.emplace());
        } else if constexpr (List<T>) {
            value.clear();
            if (!take("[")) return fail("a list");
            if (take("]")) return true;
            do {
                typename T::value_type item{};
                if (!read(item)) return within(value.size());
                value.insert(value.end(), std::move(item));
            } while (take(","));
            return take("]") || fail("the end of a list");
        } else {
            static_assert(known<T>, "this type has no deterministic JSON encoding: use simple structs and std::map");
            if constexpr (Map<T>) value.clear();
            if (!take("{")) return fail("an object");
            if (take("}")) return true;
            do {
                std::string name;
                if (!read(name) || !take(":") || !read_member(value, name)) return fail("a name, a colon and a value");
            } while (take(","));
            return take("}") || fail("the end of an object");
        }
    }

    template <class T> bool read_member(T& value, const std::string& name) {
        if constexpr (std::same_as<T, MessageAnswer>) return read_answer_member(value, name);
        else return read_field(value, name);
    }

    template <class T> bool read_field(T& value, const std::string& name) {
        if constexpr (Map<T>) {
            return read(value[name]) || within(name);
        } else {
            auto& [... field] = value;
            auto field_name = names<T>.begin();
            bool found = false, fits = false;
            ((*field_name++ == name && (found = true, fits = read(field))), ...);
            if (!found && is_state) unknown_field = {name};
            return fits || (found ? within(name) : fail("another name than `" + name + "`"));
        }
    }

    // Reads a member of a MessageAnswer. In a call, `result` is arbitrary JSON, and unknown members from a newer host
    // are skipped. In a saved state, `result` is a string.
    template <class T> bool read_answer_member(T& answer, const std::string& name) {
        bool is_typed = name != "result" && std::ranges::contains(names<T>, name);
        if (is_typed || is_state) return read_field(answer, name);
        auto start = rest.begin();
        std::string text;
        for (int depth = 0; !rest.empty() && (depth || (rest[0] != ',' && rest[0] != '}'));) {
            depth += (rest[0] == '[' || rest[0] == '{') - (rest[0] == ']' || rest[0] == '}');
            if (rest[0] != '"') rest.remove_prefix(1);
            else if (!read_text(text)) return false;
        }
        if (name == "result") answer.result.assign(start, rest.begin());
        return true;
    }

    template <class T> bool read_infinite(T& value) {
        bool is_nan = take("\"NaN\"") || take("\"nan\""), is_negative = !is_nan && take("\"-Infinity\"");
        value = is_nan ? NAN : is_negative ? -INFINITY : INFINITY;
        return is_nan || is_negative || take("\"Infinity\"");
    }

    bool read_text(std::string& text) {
        text.clear();
        if (!take("\"")) return false;
        while (true) {
            auto special = std::ranges::find_if_not(rest, is_plain);
            text.append(rest.begin(), special);
            rest = {special, rest.end()};
            if (!rest.starts_with('\\')) break;
            rest.remove_prefix(1);
            if (!read_escape(text)) return false;
        }
        return rest.starts_with('"') && take("\"");
    }

    bool read_escape(std::string& text) {
        if (rest.empty()) return false;
        char c = rest[0];
        rest.remove_prefix(1);
        if (auto found = std::string_view("\"\\/bfnrt").find(c); found != std::string::npos) {
            text += "\"\\/\b\f\n\r\t"[found];
            return true;
        }
        wchar_t code = c == 'u' ? read_unit() : -1;
        // Combine a UTF-16 surrogate pair.
        if (code >= 0xd800 && code < 0xdc00 && rest.starts_with("\\u")) {
            rest.remove_prefix(2);
            wchar_t low = read_unit();
            code = low >= 0xdc00 && low < 0xe000 ? 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00) : -1;
        }
        char bytes[MB_LEN_MAX];
        int size = std::wctomb(bytes, code);
        if (size > 0) text.append(bytes, size);
        return size > 0;
    }

    wchar_t read_unit() {
        int code = -1;
        auto digits = rest.substr(0, 4);
        if (std::from_chars(digits.begin(), digits.end(), code, 16).ptr != digits.begin() + 4 || code < 0) return -1;
        rest.remove_prefix(4);
        return code;
    }
};

inline bool is_utf8(std::string_view input) {
    for (std::size_t at = 0; at < input.size();) {
        int size = input[at] >= 0 ? 1 : std::mblen(&input[at], input.size() - at);
        if (size < 1) return false;
        at += size;
    }
    return true;
}

// Parses a command or query. Returns a description of the expected input on failure, or "" on success.
template <class T> std::string read(std::string_view input, T& value) {
    if (!is_utf8(input)) return "UTF-8";
    Reader reader{input};
    if (reader.read_all(value)) return "";
    if constexpr (std::same_as<T, std::string>) return value = input, "";
    return reader.wanted + place();
}

inline std::string read(std::string_view input, std::span<const std::byte>& value) {
    value = std::as_bytes(std::span(input));
    return "";
}

// The state machine instance, and calls into it.

template <class M, class R, class... P> std::tuple<std::remove_cvref_t<P>...> parameters_of(R (M::*)(P...));
template <class M, class R, class... P> std::tuple<std::remove_cvref_t<P>...> parameters_of(R (M::*)(P...) const);

template <class M> std::optional<M> machine;

template <class M, auto function> Result call(std::string_view input) {
    decltype(parameters_of(function)) parameters;
    auto& [... parameter] = parameters;
    std::string wanted;
    ((wanted = read(input, parameter)), ...);
    if (!wanted.empty()) return std::unexpected("malformed: want " + wanted);
    auto run = [&] { return ((*machine<M>).*function)(std::move(parameter)...); };
    if constexpr (std::is_void_v<decltype(run())>) return run(), Answer();
    else return run();
}

template <class M> Result snapshot() {
    std::string text;
    if constexpr (requires(std::ostream& stream) { machine<M>->snapshot(stream); }) {
        std::ostringstream stream;
        machine<M>->snapshot(stream);
        text = std::move(stream).str();
    } else if (!write(text, *machine<M>)) {
        return std::unexpected("an optional that holds an empty optional would be restored as empty" + place() + ": put a struct between them");
    }
    flush(text, 0);
    return {};
}

template <class M> Result restore(std::string text) {
    machine<M>.emplace();
    if constexpr (requires(std::istream& stream) { machine<M>->restore(stream); }) {
        std::istringstream stream(std::move(text));
        machine<M>->restore(stream);
        return {};
    } else {
        Reader reader{text, true};
        if (reader.read_all(*machine<M>)) return {};
        if (text.starts_with("{\"~#state\":") || text.contains("\n{\"~#state\":")) {
            return std::unexpected("the snapshot has type tags or shared objects, but the C++ SDK reads only plain JSON");
        }
        std::string wanted = reader.wanted + place();
        auto unknown = std::exchange(unknown_field, {});
        if constexpr (requires(typename M::Former former) { machine<M>->migrate(std::move(former)); }) {
            typename M::Former former{};
            Reader again{text, true};
            if (again.read_all(former)) {
                machine<M>.emplace().migrate(std::move(former));
                return {};
            }
            wanted += "; or, as its `Former`, " + again.wanted + place();
        }
        // The host sets this key to find out which field a rollback must drop.
        if (config("coracle.unknown_field")) {
            std::string report = "{\"unknown_field\":";
            std::ranges::reverse(unknown);
            write(report, unknown);
            return std::unexpected(report + "}");
        }
        return std::unexpected("the snapshot is incompatible: expected " + wanted);
    }
}

enum Status : unsigned char { succeeded, refused, not_yet, bad_call, undo = 128 };

struct Method {
    std::string_view name;
    Kind kind;
    Options options;
    // Parses the arguments, sets `fits` to whether they are valid, and if so runs the method.
    Result (*call)(std::string_view arguments, bool& fits);
};

struct Functions {
    std::string_view name, version;
    void (*init)();
    void (*apply)(const char* frame);
    Result (*query)(std::string_view);
    Result (*snapshot)();
    Result (*restore)(std::string);
    // Declares the methods to the host. Null if the machine has no named methods.
    void (*declare)() = nullptr;
    std::span<const Method> methods = {};
};
extern const Functions functions;

// The reply buffer, which must stay valid until the host has read it.
inline std::string out;

template <class T> void add_number(std::string& list, T number) {
    list.append(reinterpret_cast<const char*>(&number), sizeof number);
}

inline void add_sized(std::string& list, std::string_view bytes) {
    add_number<std::uint32_t>(list, bytes.size());
    list += bytes;
}

inline std::uint32_t take_number(const char*& frame) {
    std::uint32_t number;
    std::memcpy(&number, std::exchange(frame, frame + sizeof number), sizeof number);
    return number;
}

inline std::string_view take_sized(const char*& frame) {
    std::uint32_t size = take_number(frame);
    return {std::exchange(frame, frame + size), size};
}

template <class M> void apply_plain(const char* frame) {
    for (std::uint32_t count = take_number(frame); count; count--) {
        Result result = call<M, &M::apply>(take_sized(frame));
        out += !result;
        add_sized(out, result ? result->text : result.error());
    }
}

// Named methods. docs/reference/contract.md specifies the formats.

enum class Effect : char { emit, cancel = 2, send, add };
enum class AnswersTaken : char { none, bounced, all };
constexpr std::size_t max_topic_bytes = 256, max_name_bytes = 64;
constexpr std::string_view kinds[] = {"command", "query", "timer"};

// The state of the current call.
constinit inline struct Running {
    bool is_command = false, waits = false;
    std::uint32_t position = 0, count = 0;
    std::uint64_t due = 0;
    // The `count` encoded effects of the current command.
    std::string effects;
} running;

[[noreturn]] inline void bug(const std::string& what) {
    log(Level::error, what);
    __builtin_trap();
}

// Extracts a method's name from __PRETTY_FUNCTION__, which ends in [function = &Reminder::ring].
template <auto function> consteval std::string_view name_of_method() {
    std::string_view text = __PRETTY_FUNCTION__;
    return text.substr(text.rfind(':') + 1, text.size() - text.rfind(':') - 2);
}

inline const Method* find_method(std::string_view name) {
    auto found = std::ranges::find(functions.methods, name, &Method::name);
    return found == functions.methods.end() ? nullptr : &*found;
}

inline std::string json_of(const Answer& answer) {
    std::string json;
    return answer.is_text ? (write(json, answer.text), json) : answer.text;
}

inline void check_topic(std::string_view topic) {
    auto is_control = [](unsigned char c) { return c < ' ' || c == 0x7f; };
    if (topic.empty() || topic.size() > max_topic_bytes || !is_utf8(topic) || std::ranges::any_of(topic, is_control)) {
        bug("\"" + std::string(topic.substr(0, max_name_bytes)) + "\" is not a valid topic: expected printable text of 1 to " +
            std::to_string(max_topic_bytes) + " bytes");
    }
}

inline void begin_effect(Effect kind) {
    if (!running.is_command) {
        bug("only commands and timer methods of CORACLE_METHODS can use events, timers and messages");
    }
    running.count++;
    add_number(running.effects, kind);
}

inline void emit(std::string_view topic, const Answer& data) {
    check_topic(topic);
    begin_effect(Effect::emit);
    add_sized(running.effects, topic);
    add_sized(running.effects, json_of(data));
}

// Returns canonical JSON: keys are sorted, and whole numbers have no exponent. These bytes identify a timer, so all
// SDKs must agree on them. Top-level arguments that are empty optionals are omitted.
template <class T> std::string canonical(const T& value, bool is_arguments = false, bool is_callback = false) {
    std::string json;
    if constexpr (std::floating_point<T>) {
        char digits[std::numeric_limits<double>::max_exponent10 + 16];
        if (!std::isfinite(value)) bug("numbers in the arguments of a timer or message must be finite");
        auto format = value == 0 || std::abs(value) >= 1e-6 ? std::chars_format::fixed : std::chars_format::scientific;
        json.append(digits, std::to_chars(digits, std::end(digits), value == 0 ? 0 : value, format).ptr);
    } else if constexpr (std::is_arithmetic_v<T> || Text<T>) {
        write(json, value);
    } else if constexpr (Optional<T>) {
        json = value ? canonical(*value) : "null";
    } else if constexpr (List<T>) {
        for (const auto& item : value) json += (json.empty() ? "" : ",") + canonical(item);
        json = "[" + json + "]";
    } else {
        std::map<std::string_view, std::string> members;
        if constexpr (Map<T>) {
            for (auto& [key, item] : value) members[key] = canonical(item);
        } else if constexpr (!std::is_empty_v<T>) {
            auto& [... field] = value;
            auto name = names<T>.begin();
            ((members[*name++] = canonical(field)), ...);
        }
        if (is_callback) members.erase("answer");
        for (auto& [name, item] : members) {
            if (!is_arguments || item != "null") json += (json.empty() ? "" : ",") + canonical(name) + ":" + item;
        }
        json = "{" + json + "}";
    }
    return json;
}

template <auto function> void add_call(const Arguments<function>& arguments) {
    std::string name(name_of_method<function>());
    const Method* method = find_method(name);
    if (!method || method->kind == Kind::query) {
        bug("a timer cannot call `" + name + "`: list it in CORACLE_METHODS as a timer");
    }
    add_sized(running.effects, name + " " + canonical(arguments, true));
}

template <auto function> void at(std::uint64_t time, const Arguments<function>& arguments) {
    // Such a time is in 1970, so the timer would fire at once.
    if (std::uint64_t now = host_time(); time >= now / 2'000'000'000 && time < now / 100) {
        bug("`at` takes nanoseconds since 1970, but " + std::to_string(time) + " is in a larger unit");
    }
    begin_effect(Effect::add);
    add_number(running.effects, time);
    add_call<function>(arguments);
}

template <auto function> void after(double seconds, const Arguments<function>& arguments) {
    std::uint64_t now = host_time(), delay = seconds > 0 ? std::fmin(std::round(seconds * 1e9), 0x1p63) : 0;
    at<function>(now + std::min(delay, UINT64_MAX - now), arguments);
}

template <auto function> void cancel(const Arguments<function>& arguments) {
    begin_effect(Effect::cancel);
    add_call<function>(arguments);
}

template <class T> void begin_message(std::string_view link, std::string_view method, const T& arguments, AnswersTaken taken) {
    static_assert(known<T> && !List<T>, "the arguments of a message must be a simple struct or a std::map");
    if (method.empty() || method.contains(' ')) {
        bug("\"" + std::string(method.substr(0, max_name_bytes)) + "\" is not a valid method name");
    }
    begin_effect(Effect::send);
    add_sized(running.effects, link);
    add_sized(running.effects, std::string(method) + " " + canonical(arguments, true));
    add_number(running.effects, taken);
}

template <auto callback> void add_callback(const Arguments<callback>& kept) {
    static_assert(requires { { kept.answer } -> std::same_as<const MessageAnswer&>; },
                  "the arguments of a callback need a field `coracle::MessageAnswer answer`");
    std::string name(name_of_method<callback>());
    const Method* method = find_method(name);
    if (!method || method->kind != Kind::timer) {
        bug("`" + name + "` cannot receive an answer: list it in CORACLE_METHODS as a timer");
    }
    if (kept.answer != MessageAnswer{}) bug("the host passes `answer` to `" + name + "`: omit that argument");
    add_sized(running.effects, name + " " + canonical(kept, true, true));
}

template <class T> void send(std::string_view link, std::string_view method, const T& arguments) {
    begin_message(link, method, arguments, AnswersTaken::none);
}

template <auto callback, class T>
void send_then(std::string_view link, std::string_view method, const T& arguments, const Arguments<callback>& kept) {
    begin_message(link, method, arguments, AnswersTaken::all);
    add_callback<callback>(kept);
}

template <auto callback, class T>
void send_bounced(std::string_view link, std::string_view method, const T& arguments, const Arguments<callback>& kept) {
    begin_message(link, method, arguments, AnswersTaken::bounced);
    add_callback<callback>(kept);
}

inline std::uint64_t due() { return running.due; }

inline std::unexpected<std::string> wait(std::string topic) {
    check_topic(topic);
    running.waits = true;
    return std::unexpected(std::move(topic));
}

inline std::optional<std::string> method_caller() {
    Option name;
    host_client_at(running.position, &name);
    return name.is ? std::optional(name.value.take()) : std::nullopt;
}

// Parses a method's arguments. Returns a description of the expected input on failure, or "" on success.
template <class T> std::string read_arguments(std::string_view input, T& arguments) {
    static_assert(std::is_aggregate_v<T> && !List<T>, "a method takes one simple struct of arguments, or nothing");
    Reader reader{input};
    std::vector<std::string> given;
    if (reader.take(""); !reader.rest.empty()) {
        if (!reader.take("{")) return "an object of arguments";
        while (!reader.take("}")) {
            std::string name;
            if (!given.empty() && !reader.take(",")) return "the end of an object";
            if (!reader.read(name) || !reader.take(":")) return "a name, a colon and a value";
            if (std::ranges::contains(given, name)) return "the argument `" + name + "` only once";
            if constexpr (std::is_empty_v<T>) return "no arguments";
            else if (!reader.read_member(arguments, name)) return reader.wanted + place();
            given.push_back(std::move(name));
        }
        if (reader.take(""); !reader.rest.empty()) return "nothing after the arguments";
    }
    if constexpr (!std::is_empty_v<T>) {
        auto& [... field] = arguments;
        auto name = names<T>.begin();
        for (bool is_optional : {Optional<std::remove_cvref_t<decltype(field)>>...}) {
            if (!is_optional && !std::ranges::contains(given, *name)) return "the argument `" + std::string(*name) + "`";
            name++;
        }
    }
    return "";
}

template <class M, auto function> Result call_method(std::string_view input, bool& fits) {
    constexpr std::string_view name = name_of_method<function>();
    constexpr bool takes_nothing = std::same_as<Arguments<function>, NoArguments>;
    Arguments<function> arguments{};
    std::string wanted = takes_nothing && name == "on_members" ? "" : read_arguments(input, arguments);
    fits = wanted.empty();
    if (!fits) return std::unexpected(std::string(name) + ": want " + wanted);
    auto run = [&] {
        if constexpr (takes_nothing) return ((*machine<M>).*function)();
        else return ((*machine<M>).*function)(std::move(arguments));
    };
    if constexpr (std::is_void_v<decltype(run())>) return run(), Answer();
    else return run();
}

struct Outcome {
    int status;
    std::string text;
};

inline Outcome run_method(std::string_view call, Kind kind) {
    if (!is_utf8(call)) return {bad_call, "the call is not UTF-8 text"};
    std::string_view name = call.substr(0, call.find(' '));
    const Method* method = find_method(name);
    if (!method || (method->kind != kind && (method->kind != Kind::timer || !running.due))) {
        std::string others, shown(name.size() <= max_name_bytes ? name : "...");
        for (const Method& other : functions.methods) {
            if (other.kind == kind) others += (others.empty() ? "" : ", ") + std::string(other.name);
        }
        std::string sought = std::string(kinds[std::to_underlying(kind)]) + " \"" + shown + "\"";
        return {bad_call, "there is no " + sought + "; there are " + (others.empty() ? "none" : others)};
    }
    bool fits;
    running.waits = false;
    Result result = method->call(call.substr(name.size()), fits);
    if (result) return {succeeded, json_of(*result)};
    if (!fits) return {bad_call, std::move(result.error())};
    return {(running.waits ? not_yet : refused) | undo, std::move(result.error())};
}

// Applies a batch of commands, and stops after the first command that the host must undo.
inline void apply_methods(const char* frame) {
    std::uint32_t count = take_number(frame);
    running.is_command = true;
    // The host always delivers a timer in a batch of one.
    running.due = count == 1 ? host_due() : 0;
    for (bool must_undo = false; running.position < count && !must_undo; running.position++) {
        running.count = 0;
        running.effects.clear();
        auto [status, text] = run_method(take_sized(frame), Kind::command);
        out += static_cast<char>(status);
        add_sized(out, text);
        if (status == succeeded) {
            add_number(out, running.count);
            out += running.effects;
        }
        must_undo = status & undo;
    }
    std::memcpy(out.data(), &running.position, sizeof running.position);
    running.is_command = false;
    running.position = running.due = 0;
}

inline Result query_methods(std::string_view request) {
    auto [status, text] = run_method(request, Kind::query);
    // A query result has no status byte, so a prefix identifies the kind of error.
    if ((status & ~undo) == not_yet) text.insert(0, "\2not yet: ");
    if (status == bad_call) text.insert(0, "\3bad call: ");
    if (status != succeeded) return std::unexpected(std::move(text));
    return text;
}

inline void declare_methods() {
    struct Described {
        std::string_view name, kind, doc;
    };
    std::vector<Described> all;
    for (auto& [name, kind, options, call] : functions.methods) {
        all.push_back({name, kinds[std::to_underlying(kind)], options.doc});
    }
    std::string schema = "{\"methods\":" + Answer(all).text + "}";
    host_declare(schema.data(), schema.size());
}

template <class M, auto... function> constexpr auto methods_of(Declaration<function>... declared) {
    return std::array{Method{name_of_method<function>(), declared.kind, declared.options, call_method<M, function>}...};
}

template <class M> consteval std::string_view version_of() {
    if constexpr (requires { M::version; }) return M::version;
    return "0.1.0";
}

template <class M> void create() { machine<M>.emplace(); }

template <class M> consteval Functions functions_of(std::string_view name) {
    return {name, version_of<M>(), create<M>, apply_plain<M>, call<M, &M::query>, snapshot<M>, restore<M>};
}

template <class M> consteval Functions functions_of(std::string_view name, std::span<const Method> methods) {
    return {name, version_of<M>(), create<M>, apply_methods, query_methods, snapshot<M>, restore<M>, declare_methods, methods};
}

// The exports that the host calls.

inline Option* finish(const Result& result) {
    static Option finished;
    out = result ? result->text : result.error();
    finished = {!result, {out.data(), out.size()}};
    return &finished;
}

[[clang::import_module("wasi_snapshot_preview1"), clang::import_name("coracle_line")]]
void lend_line(char*, std::size_t);
[[gnu::constructor]] inline void start() {
    // Provide the buffer in which partial writes are assembled into complete log lines.
    static char line[1024];
    lend_line(line, sizeof line);
    std::setvbuf(stdout, nullptr, _IOLBF, BUFSIZ);
    std::setlocale(LC_CTYPE, "C.UTF-8");
}

#define CORACLE_EXPORT(name) [[clang::export_name("coracle:fsm/machine@0.1.0#" name)]] inline

CORACLE_EXPORT("describe") Bytes* describe() {
    host_enable_version5();
    if (functions.declare) functions.declare();
    static std::string name(functions.name);
    for (char& c : name) c = std::tolower(c);
    static Bytes description[] = {{name.data(), name.size()}, {functions.version.data(), functions.version.size()}};
    return description;
}

CORACLE_EXPORT("init") Option* init() {
    functions.init();
    return finish({});
}

CORACLE_EXPORT("apply") Bytes* apply(char* frame, std::size_t) {
    static Bytes answers;
    out.assign(frame, 4);
    functions.apply(frame);
    std::free(frame);
    answers = {out.data(), out.size()};
    return &answers;
}

CORACLE_EXPORT("query") Option* query(char* request, std::size_t size) {
    Result result = functions.query({request, size});
    std::free(request);
    return finish(result);
}

CORACLE_EXPORT("snapshot") Option* snapshot(std::uint32_t handle) {
    sink = handle;
    Result result = functions.snapshot();
    sink = 0;
    return finish(result);
}

CORACLE_EXPORT("restore") Option* restore(std::uint32_t source) {
    std::string text, chunk;
    do {
        Bytes bytes;
        host_read(source, 1 << 20, &bytes);
        text += chunk = bytes.take();
    } while (!chunk.empty());
    return finish(functions.restore(std::move(text)));
}

} // namespace coracle

#pragma clang attribute pop
