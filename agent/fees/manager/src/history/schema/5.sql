-- A change that restores a channel to the graph has no old policy. Its old columns repeat the
-- intended policy, because they cannot be null.
ALTER TABLE changes ADD COLUMN has_old INTEGER NOT NULL DEFAULT TRUE;
