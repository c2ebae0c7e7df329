//! Tests the graph and the layers with small networks.

use super::*;
use crate::model::Tensor;
use crate::net::ShapeError;

fn triangle() -> Graph {
    let channel = |ends, capacity_msat| Channel { ends, capacity_msat, fees: [None; 2] };
    let channels =
        vec![channel([0, 1], 1_000_000), channel([1, 2], 2_000_000), channel([2, 0], 500_000)];
    Graph::new(3, channels).unwrap()
}

fn network(layers: usize, value: impl Fn(usize) -> f32) -> Network {
    let mut count = 0;
    let tensor = |(rows, columns): (usize, usize)| {
        let values = (0..rows * columns).map(|index| value(count + index)).collect();
        count += rows * columns;
        Tensor { rows, columns, values }
    };
    let tensors: Vec<Tensor> = shapes(layers).into_iter().map(tensor).collect();
    Network::from_tensors(&tensors).unwrap()
}

fn features_of(graph: &Graph) -> Features {
    demand::features(graph, &[Some(7), None, None, Some(0), Some(2), None])
}

#[test]
fn a_channel_to_an_unknown_node_is_refused() {
    let channel = Channel { ends: [0, 3], capacity_msat: 1, fees: [None; 2] };
    assert_eq!(Graph::new(3, vec![channel]), Err(ShapeError::Graph(0)));
}

#[test]
fn arcs_leave_the_end_that_has_their_number() {
    let graph = triangle();
    assert_eq!(graph.leaving(2), &[3, 4]);
    assert_eq!((graph.tail(3), graph.head(3), graph.tail(2)), (2, 1, 1));
}

#[test]
fn a_wrong_shape_is_named() {
    let lone = Tensor { rows: 1, columns: 1, values: vec![0.0] };
    assert_eq!(Network::from_tensors(&[lone]), Err(ShapeError::Layer(0)));
}

#[test]
fn a_layer_propagates_features_to_neighbouring_arcs() {
    let graph = triangle();
    let value = |index: usize| ((index * 7_919 % 101) as f32 - 50.0) / 400.0;
    let features = features_of(&graph);
    let mut other = features.clone();
    other.arcs[2][0] += 1.0;
    let moved = |layers| {
        let network = network(layers, value);
        let one = network.raw(&graph, &features);
        let two = network.raw(&graph, &other);
        [0, 2].map(|arc| one[arc] != two[arc])
    };
    assert_eq!(moved(0), [false, true]);
    assert_eq!(moved(1), [true, true]);
}

#[test]
fn the_numbers_of_nodes_do_not_matter() {
    let value = |index: usize| ((index * 7_919 % 101) as f32 - 50.0) / 400.0;
    let graph = triangle();
    let renamed = graph
        .channels()
        .iter()
        .map(|channel| Channel { ends: channel.ends.map(|end| (end + 1) % 3), ..*channel });
    let renamed = Graph::new(3, renamed.collect()).unwrap();
    let network = network(2, value);
    let one = network.raw(&graph, &features_of(&graph));
    let two = network.raw(&renamed, &features_of(&renamed));
    for (one, two) in one.iter().flatten().zip(two.iter().flatten()) {
        assert!((one - two).abs() < 1e-5, "{one} {two}");
    }
}
