//! The spanning tree of the basis. Parents serve for walking up, a preorder list for visiting a
//! subtree, and subtree sizes for finding common ancestors.

/// No node.
pub(super) const NIL: u32 = u32::MAX;

/// A node's links in the tree. They are stored together, because a walk up reads most of them.
#[derive(Debug, Clone, Copy)]
pub(super) struct TreeNode {
    /// The parent, `NIL` for the root.
    pub parent: u32,
    /// The arc between the node and its parent.
    pub arc: u32,
    /// Whether that arc points at the parent.
    pub up: bool,
    /// The number of nodes in the subtree, including this one.
    pub size: u32,
    /// The previous node in the circular preorder list.
    previous: u32,
    /// The last node of its subtree in preorder.
    last: u32,
}

/// A node's parent, and the arc between them.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ParentArc {
    pub parent: u32,
    pub arc: u32,
    /// Whether that arc points at the parent.
    pub up: bool,
}

/// A rooted spanning tree; the root is the node with the highest number.
#[derive(Debug, Clone)]
pub(super) struct Tree {
    nodes: Vec<TreeNode>,
    /// Each node's successor in preorder. It is stored apart from `nodes`, so that a walk over a
    /// subtree, which is most of a pivot's work, touches few cache lines.
    next: Vec<u32>,
    /// One bit for each node `v`, which is set if its successor is not `v + 1`.
    gaps: Vec<u64>,
}

/// A value for [`Tree::gaps`] with every bit set.
fn all_gaps(nodes: usize) -> Vec<u64> {
    vec![u64::MAX; nodes / 64 + 1]
}

impl Tree {
    /// Builds a star with the root `node_count`. Each other node `v` is attached by the arc
    /// `first_arc + v`, which points at the root if `up(v)`.
    pub fn star(node_count: u32, first_arc: u32, up: impl Fn(u32) -> bool) -> Tree {
        let root = node_count;
        let mut nodes: Vec<TreeNode> = (0..node_count)
            .map(|v| TreeNode {
                parent: root,
                arc: first_arc + v,
                up: up(v),
                size: 1,
                previous: if v == 0 { root } else { v - 1 },
                last: v,
            })
            .collect();
        let last = node_count.checked_sub(1).unwrap_or(root);
        let size = node_count + 1;
        nodes.push(TreeNode { parent: NIL, arc: NIL, up: false, size, previous: last, last });
        let mut tree = Tree { nodes, next: Vec::new(), gaps: Vec::new() };
        tree.link_consecutively();
        tree
    }

    /// Builds a tree from each node's parent. The root is the node `parents.len()`.
    pub(crate) fn from_parents(parents: &[ParentArc]) -> Tree {
        let root = parents.len() as u32;
        // The children of node `v` are `children[starts[v]..starts[v + 1]]`, ascending.
        let mut starts = vec![0u32; parents.len() + 2];
        parents.iter().for_each(|parent_arc| starts[parent_arc.parent as usize + 1] += 1);
        for node in 1..starts.len() {
            starts[node] += starts[node - 1];
        }

        let mut fill = starts.clone();
        let mut children = vec![0; parents.len()];
        for (node, parent_arc) in (0u32..).zip(parents) {
            let slot = &mut fill[parent_arc.parent as usize];
            children[*slot as usize] = node;
            *slot += 1;
        }

        let new_node = |parent_arc: &ParentArc| TreeNode {
            parent: parent_arc.parent,
            arc: parent_arc.arc,
            up: parent_arc.up,
            size: 1,
            previous: NIL,
            last: NIL,
        };
        let mut nodes: Vec<TreeNode> = parents.iter().map(new_node).collect();
        nodes.push(new_node(&ParentArc { parent: NIL, arc: NIL, up: false }));
        let mut tree =
            Tree { nodes, next: vec![NIL; parents.len() + 1], gaps: all_gaps(parents.len() + 1) };

        let mut preorder = Vec::with_capacity(parents.len() + 1);
        let mut stack = vec![root];
        while let Some(node) = stack.pop() {
            preorder.push(node);
            let start = starts[node as usize];
            let end = starts[node as usize + 1];
            stack.extend(&children[start as usize..end as usize]);
        }

        for (position, &node) in preorder.iter().enumerate() {
            tree.link(node, preorder[(position + 1) % preorder.len()]);
        }

        // In reverse preorder, a node's size is complete before it is added to its parent's.
        for (position, &node) in preorder.iter().enumerate().rev() {
            let size = tree.at(node).size;
            tree.at_mut(node).last = preorder[position + size as usize - 1];
            if node != root {
                let parent = tree.at(node).parent;
                tree.at_mut(parent).size += size;
            }
        }
        tree
    }

    /// Renumbers the nodes in preorder, except that the root stays the highest. Returns the old
    /// number of each node.
    pub(crate) fn renumber(&mut self) -> Vec<u32> {
        let root = (self.nodes.len() - 1) as u32;
        let mut old_numbers = Vec::with_capacity(self.nodes.len());
        let mut new_numbers = vec![root; self.nodes.len()];
        let mut node = self.next(root);
        while node != root {
            new_numbers[node as usize] = old_numbers.len() as u32;
            old_numbers.push(node);
            node = self.next(node);
        }

        old_numbers.push(root);
        let renamed = |node: u32| if node == NIL { NIL } else { new_numbers[node as usize] };
        let renumbered = |&old: &u32| {
            let tree_node = *self.at(old);
            let parent = renamed(tree_node.parent);
            let previous = renamed(tree_node.previous);
            TreeNode { parent, previous, last: renamed(tree_node.last), ..tree_node }
        };
        self.nodes = old_numbers.iter().map(renumbered).collect();
        self.link_consecutively();
        old_numbers
    }

    /// Makes `v + 1` the successor of each node `v`, and 0 that of the root.
    fn link_consecutively(&mut self) {
        let root = (self.nodes.len() - 1) as u32;
        self.next = (1..=root).chain([0]).collect();
        self.gaps = vec![0; self.nodes.len() / 64 + 1];
        self.gaps[root as usize / 64] |= 1 << (root % 64);
    }

    /// The length of the run of consecutive numbers in preorder that begins at `node`, up to `max`.
    pub fn run(&self, node: u32, max: usize) -> usize {
        let start = node as usize;
        let mut word = start / 64;
        let mut gaps = self.gaps[word] & (u64::MAX << (start % 64));
        // The root has the highest number, so its gap bit is always set and this loop cannot run
        // past the end of `gaps`.
        while gaps == 0 && (word + 1) * 64 < start + max {
            word += 1;
            gaps = self.gaps[word];
        }
        (word * 64 + gaps.trailing_zeros() as usize + 1 - start).min(max)
    }

    /// The last node of the subtree under `node` in preorder.
    pub fn last(&self, node: u32) -> u32 {
        self.at(node).last
    }

    pub fn at(&self, node: u32) -> &TreeNode {
        &self.nodes[node as usize]
    }

    fn at_mut(&mut self, node: u32) -> &mut TreeNode {
        &mut self.nodes[node as usize]
    }

    /// The next node in preorder; after the last one comes the root again.
    pub fn next(&self, node: u32) -> u32 {
        self.next[node as usize]
    }

    /// The lowest common ancestor of two nodes.
    pub fn join(&self, mut one: u32, mut other: u32) -> u32 {
        // An ancestor's subtree is strictly larger, so the smaller of two different nodes is never
        // above the other.
        while one != other {
            if self.at(one).size < self.at(other).size {
                one = self.at(one).parent;
            } else {
                other = self.at(other).parent;
            }
        }
        one
    }

    /// Detaches the subtree under `cut`, makes its node `inner` the top, and attaches it to `outer`
    /// by `arc`. `join` is the lowest common ancestor of `inner` and `outer`.
    pub fn hang(&mut self, cut: u32, inner: u32, outer: u32, arc: u32, up: bool, join: u32) {
        let moved = self.at(cut).size;
        let old_parent = self.at(cut).parent;
        let old_last = self.at(cut).last;
        let before =
            self.reroot(cut, inner, TreeNode { parent: outer, arc, up, ..*self.at(inner) });
        self.replace_last(old_parent, old_last, before);

        let mut node = old_parent;
        while node != join {
            self.at_mut(node).size -= moved;
            node = self.at(node).parent;
        }

        // Insert the subtree as the first child of `outer`.
        let end = self.at(inner).last;
        let after = self.next(outer);
        self.link(outer, inner);
        self.link(end, after);
        self.replace_last(outer, outer, end);
        let mut node = outer;
        while node != join {
            self.at_mut(node).size += moved;
            node = self.at(node).parent;
        }
    }

    /// Removes the subtree under `cut` from the preorder list, and makes `inner` its top, with the
    /// parent, arc and direction of `top`. Returns the node that preceded `cut` in the list.
    ///
    /// Each node on the path from `inner` up to `cut` is unlinked with its remaining descendants,
    /// and appended to the new list. That gives the new subtree's preorder, in which a node's
    /// former parent is its last child.
    fn reroot(&mut self, cut: u32, inner: u32, top: TreeNode) -> u32 {
        let total = self.at(cut).size;
        let mut node = inner;
        let mut end = self.at(inner).last;
        let mut new_list_end = NIL;
        let mut new_link = top;
        let mut former_child_size = 0;
        loop {
            let old = *self.at(node);
            let before = old.previous;
            self.link(before, self.next(end));
            if new_list_end != NIL {
                self.link(new_list_end, node);
            }
            new_list_end = end;

            let here = self.at_mut(node);
            here.parent = new_link.parent;
            here.arc = new_link.arc;
            here.up = new_link.up;
            here.size = total - former_child_size;
            if node == cut {
                self.set_last_on_path(cut, inner, new_list_end);
                return before;
            }

            // Continue with the former parent, which becomes this node's child.
            former_child_size = old.size;
            let old_parent = self.at(old.parent);
            end = if old_parent.last == old.last { before } else { old_parent.last };
            new_link = TreeNode { parent: node, up: !old.up, ..old };
            node = old.parent;
        }
    }

    /// Sets `last` of every node on the reversed path, from `cut` up to `inner`, to `end`.
    fn set_last_on_path(&mut self, cut: u32, inner: u32, end: u32) {
        let mut node = cut;
        loop {
            self.at_mut(node).last = end;
            if node == inner {
                return;
            }
            node = self.at(node).parent;
        }
    }

    /// From `node` upward, subtrees that ended at `old` now end at `new`.
    fn replace_last(&mut self, mut node: u32, old: u32, new: u32) {
        while node != NIL && self.at(node).last == old {
            self.at_mut(node).last = new;
            node = self.at(node).parent;
        }
    }

    /// Makes `next` the successor of `one` in the preorder list.
    fn link(&mut self, one: u32, next: u32) {
        self.next[one as usize] = next;
        self.at_mut(next).previous = one;
        let word = one as usize / 64;
        let bit = 1 << (one % 64);
        if next == one + 1 {
            self.gaps[word] &= !bit;
        } else {
            self.gaps[word] |= bit;
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    /// Recomputes sizes, ends and the preorder from the parents alone and compares.
    fn check(tree: &Tree) {
        let nodes = tree.nodes.len() as u32;
        let root = nodes - 1;
        let mut order = vec![root];
        let mut node = tree.next(root);
        while node != root {
            assert_eq!(tree.at(node).previous, order[order.len() - 1]);
            order.push(node);
            node = tree.next(node);
        }

        assert_eq!(order.len(), tree.nodes.len(), "every node once");
        let mut position = vec![0; order.len()];
        order.iter().enumerate().for_each(|(place, &node)| position[node as usize] = place);
        let mut sizes = vec![1; order.len()];
        for &node in order.iter().skip(1).rev() {
            sizes[tree.at(node).parent as usize] += sizes[node as usize];
        }

        for node in 0..nodes {
            let place = tree.at(node);
            assert_eq!(place.size as usize, sizes[node as usize]);
            // A subtree is the run of its size that starts at its top: then the list is a preorder.
            let end = position[node as usize] + sizes[node as usize] - 1;
            assert_eq!(place.last, order[end]);
            if node != root {
                let parent = place.parent;
                let run =
                    position[parent as usize]..position[parent as usize] + sizes[parent as usize];
                assert!(run.contains(&position[node as usize]));
            }
        }
    }

    #[test]
    fn any_exchange_of_arcs_leaves_a_tree() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        for nodes in [1u32, 2, 3, 8, 40] {
            let mut tree = Tree::star(nodes, 0, |v| v % 2 == 0);
            check(&tree);
            for arc in 1_000..1_400 {
                let inner = rng.random_range(0..nodes);
                let outer = rng.random_range(0..=nodes);
                let join = tree.join(inner, outer);
                // Cut anywhere between the inner end and the join.
                let mut stem = vec![];
                let mut node = inner;
                while node != join {
                    stem.push(node);
                    node = tree.at(node).parent;
                }
                if stem.is_empty() {
                    continue;
                }
                let cut = stem[rng.random_range(0..stem.len())];
                tree.hang(cut, inner, outer, arc, true, join);
                let place = tree.at(inner);
                assert_eq!((place.parent, place.arc, place.up), (outer, arc, true));
                check(&tree);
                if arc % 50 == 0 {
                    tree.renumber();
                    check(&tree);
                    assert!((0..nodes).all(|node| tree.next(node) == node + 1));
                }
            }
        }
    }
}
