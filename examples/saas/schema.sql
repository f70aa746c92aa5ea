-- These four tables only grow. They have no unique constraint, so a repeated effect would show as a
-- second row. In production, add such constraints as a second defence.
create table payments (id text not null, tenant text not null, cents int not null);
create table invoices (number serial, payment text not null);
create table ledger (tenant text not null, kind text not null, ref text not null, cents int not null);
create table reports (planned_at timestamptz not null, seats int not null);

create table orders (id text primary key, state text not null);
create index on orders (id) where state = 'open';
create table seats (tenant text, email text, primary key (tenant, email));
