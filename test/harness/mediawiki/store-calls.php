<?php
// Runs the same calls on a store of any class, and prints their results as JSON. The argument is its configuration as JSON.
require_once getenv( 'MW_INSTALL_PATH' ) . '/maintenance/Maintenance.php';

use MediaWiki\Maintenance\Maintenance;
use Wikimedia\ObjectCache\BagOStuff;

class StoreCalls extends Maintenance {
	public function __construct() {
		parent::__construct();
		$this->addArg( 'configuration', 'An entry of $wgObjectCaches as JSON' );
	}

	public function execute() {
		$factory = $this->getServiceContainer()->getObjectCacheFactory();
		$params = json_decode( $this->getArg( 0 ), true, 512, JSON_THROW_ON_ERROR );
		$store = $factory->newFromParams( $params );
		// The other client has core's class, so each class also reads the values of the other.
		$other = $factory->newFromParams( [ 'class' => 'RESTBagOStuff' ] + $params );
		$results = [];
		foreach ( self::calls( $store, $other ) as $title => $call ) {
			$before = $store->watchErrors();
			$results[$title] = [ serialize( $call() ), $store->getLastError( $before ) ];
		}
		fwrite( STDOUT, json_encode( $results, JSON_THROW_ON_ERROR ) );
	}

	/** @return array<string,callable> Together they leave the store empty. */
	private static function calls( BagOStuff $store, BagOStuff $other ): array {
		$session = $store->makeKey( 'MWSession', 'g1mvh4akca3ajnqr21fb70suul3peqlj' );
		$key = $store->makeGlobalKey( 'echo', 'seen', 'a b/c+%' );
		$value = [ 'data' => [ new StatusValue(), 1.0, null, 'ü' ], 'metadata' => [ 'expires' => 5 ] ];
		$overwrite = static fn ( $key ) => [
			$store->set( $key, 'A', 60 ), $store->get( $key ), $other->set( $key, 'B', 60 ),
			$store->set( $key, 'A', 60 ), $other->get( $key ),
		];
		return [
			'keys' => fn () => [ $session, $key ],
			'absent' => fn () => [ $store->get( $session ), $store->delete( $session ) ],
			'write' => fn () => [ $store->set( $session, $value, 60 ), $other->get( $session ) ],
			'read' => fn () => [ $other->set( $session, $value, 60 ), $store->get( $session ) ],
			'overwrite a session' => fn () => $overwrite( $session ),
			'overwrite another value' => fn () => $overwrite( $key ),
			'false' => fn () => [ $store->set( $key, false ), $store->get( $key ) ],
			'add' => fn () => [ $store->add( $key, 1 ), $store->add( $key, 2 ), $store->get( $key ) ],
			'increment' => fn () => $store->incrWithInit( $key, 60, 2 ),
			'merge' => fn () => [ $store->merge( $key, fn () => 7, 60, 1 ), $store->get( $key ) ],
			'change the TTL' => fn () => [ $store->changeTTL( $session, 90 ), $store->get( $session ) ],
			'lock' => fn () => [ $store->lock( $session, 0 ), $other->lock( $session, 0 ), $store->unlock( $session ) ],
			'several' => fn () => [ $store->setMulti( [ $key => 1, $session => 2 ] ), $store->getMulti( [ $key, $session ] ) ],
			'segments' => fn () => [
				$store->set( $key, str_repeat( 'x', 300 ), 60, BagOStuff::WRITE_ALLOW_SEGMENTS ), $store->get( $key ),
			],
			'delete' => fn () => [ $store->deleteMulti( [ $key, $session ] ), $other->getMulti( [ $key, $session ] ) ],
		];
	}
}

$maintClass = StoreCalls::class;
require_once RUN_MAINTENANCE_IF_MAIN;
