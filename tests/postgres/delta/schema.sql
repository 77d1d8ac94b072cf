-- The initial contents of every test cluster. Dropping template1 makes each copy smaller.
ALTER DATABASE template1 IS_TEMPLATE false;
DROP DATABASE template1;
CREATE EXTENSION pageinspect;

CREATE TABLE accounts (id int PRIMARY KEY, balance int, filler text);
CREATE INDEX ON accounts (balance);
-- This table is larger than the copier's unit of work.
INSERT INTO accounts SELECT n, 0, repeat(md5(n::text), 15) FROM generate_series(1, 10000) n;

CREATE TABLE frozen (id int PRIMARY KEY, filler text);
INSERT INTO frozen SELECT n, md5(n::text) FROM generate_series(1, 2000) n;
CREATE TABLE spaced (LIKE frozen INCLUDING ALL) TABLESPACE space;
CREATE TABLE shrinking (LIKE frozen INCLUDING ALL);
CREATE TABLE truncated (LIKE frozen INCLUDING ALL);
CREATE TABLE dropped (LIKE frozen INCLUDING ALL) TABLESPACE space;
CREATE UNLOGGED TABLE unlogged (LIKE frozen INCLUDING ALL);
INSERT INTO spaced TABLE frozen;
INSERT INTO shrinking TABLE frozen;
INSERT INTO truncated TABLE frozen;
INSERT INTO dropped TABLE frozen;
INSERT INTO unlogged TABLE frozen;

CREATE TABLE twin AS SELECT 'initial' AS writer;
VACUUM FREEZE accounts, frozen, spaced, shrinking;
