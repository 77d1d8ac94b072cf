-- One round of the load. It must not touch `frozen` and `twin`, whose pages have to keep their LSNs.
-- The caller sets the variable `round`.
UPDATE accounts SET balance = balance + 1 WHERE id % 200 = :round % 200;
UPDATE spaced SET filler = :round WHERE id % 100 = :round % 100;

TRUNCATE truncated;
INSERT INTO truncated SELECT n, :round FROM generate_series(1, 500) n;
INSERT INTO shrinking SELECT n, :round FROM generate_series(501, 2000) n ON CONFLICT DO NOTHING;
DELETE FROM shrinking WHERE id > 500;
VACUUM shrinking, accounts;

DROP TABLE IF EXISTS recreated, recreated_unlogged;
CREATE TABLE recreated AS SELECT n, repeat(md5(n::text), 5) FROM generate_series(1, 500) n;
CREATE INDEX ON recreated (n);
CREATE UNLOGGED TABLE recreated_unlogged AS TABLE recreated;
CREATE TEMPORARY TABLE scratch AS TABLE recreated;
UPDATE unlogged SET filler = :round WHERE id < 100;
VACUUM FULL spaced;
-- Rewriting a mapped catalog changes pg_filenode.map.
VACUUM FULL pg_class;

DROP DATABASE IF EXISTS transient;
SELECT :round % 2 = 0 AS is_even,
       CASE WHEN :SERVER_VERSION_NUM >= 150000 THEN 'STRATEGY file_copy' ELSE '' END AS file_copy
\gset
\if :is_even
    ALTER TABLE created SET TABLESPACE pg_default;
    CREATE DATABASE transient TEMPLATE template0 TABLESPACE space :file_copy;
\else
    ALTER TABLE created SET TABLESPACE space;
    CREATE DATABASE transient TEMPLATE template0;
\endif
\connect transient
CREATE TABLE items AS SELECT n, :round AS round FROM generate_series(1, 500) n;
