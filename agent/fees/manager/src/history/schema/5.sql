-- A change that restores a channel to the graph has no old policy. Its old columns repeat the
-- intended policy, so that it counts against no rate limit.
ALTER TABLE changes ADD COLUMN has_old INTEGER NOT NULL DEFAULT TRUE;
