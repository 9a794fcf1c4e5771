-- The tables of the template `shop`, and its command `reserve`. The index by expiry stands in for the timers.
create table stock (item text primary key, count bigint not null);
create table orders (
  id bigserial primary key,
  customer text not null,
  item text not null,
  count bigint not null,
  paid boolean not null default false,
  expires timestamptz not null default now() + interval '1 day'
);
create index on orders (customer, id);
create index on orders (expires);

-- A refusal returns null, because an exception would end pgbench's client.
create function reserve(buyer text, wanted text, amount bigint) returns bigint language plpgsql as $$
declare
  created bigint;
begin
  update stock set count = count - amount where item = wanted and count >= amount;
  if found then
    insert into orders (customer, item, count) values (buyer, wanted, amount) returning id into created;
  end if;
  return created;
end $$;
