-- The changes that a stale copy has missed.
UPDATE accounts SET balance = balance + 1 WHERE id % 500 = 0;
UPDATE spaced SET filler = 'changed' WHERE id % 300 = 0;
-- This clears bits in the visibility map without advancing the LSN of the map's page.
DELETE FROM frozen WHERE id % 200 = 0;
DELETE FROM shrinking WHERE id > 500;
VACUUM shrinking;
DROP TABLE dropped;
CREATE TABLE created TABLESPACE space AS TABLE frozen;
CHECKPOINT;
