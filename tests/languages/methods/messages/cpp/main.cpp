// A bank that transfers money to the fsm behind its link `savings`.

#include "coracle.hpp"

struct Account {
    std::string id;
};

struct Deposit {
    std::string id;
    std::uint32_t amount;
};

struct Transfer {
    std::string source, target;
    std::uint32_t amount;
};

struct Refund {
    std::string source;
    std::uint32_t amount;
    coracle::MessageAnswer answer = {};
};

struct Bank {
    std::map<std::string, std::int64_t> accounts;

    void open(const Account& given) { accounts.try_emplace(given.id); }

    coracle::Result deposit(const Deposit& given) {
        if (!accounts.contains(given.id)) return std::unexpected("no such account");
        return accounts[given.id] += given.amount;
    }

    coracle::Result transfer(const Transfer& given) {
        auto& [source, target, amount] = given;
        if (!accounts.contains(source)) return std::unexpected("no such account");
        if (accounts[source] < amount) return std::unexpected("not enough money");
        accounts[source] -= amount;
        coracle::send_bounced<&Bank::refund>("savings", "deposit", Deposit{target, amount}, {source, amount});
        return {};
    }

    void refund(const Refund& given) {
        if (given.answer.outcome != "unknown") accounts[given.source] += given.amount;
    }

    coracle::Result balance(const Account& given) const {
        if (!accounts.contains(given.id)) return std::unexpected("no such account");
        return accounts.at(given.id);
    }

    std::int64_t total() const { return std::ranges::fold_left(accounts | std::views::values, 0, std::plus()); }
};

CORACLE_METHODS(Bank,
    command<&Bank::open>(), command<&Bank::deposit>(), command<&Bank::transfer>(), timer<&Bank::refund>(),
    query<&Bank::balance>(), query<&Bank::total>())
